apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: monitoring
labels:
  - pairs: {app.kubernetes.io/name: highlander}
    includeSelectors: true
resources:
  - statefulset.yaml
  - services.yaml
  - poddisruptionbudget.yaml
  - podmonitor.yaml      # needs the Prometheus Operator
configMapGenerator:
  - name: highlander     # its name has a hash: after a change of the file, the nodes restart one after another
    files: [highlander.yml]
images:
  - name: highlander
    newName: registry.example/highlander
    newTag: 1.14.0
