apiVersion: apps/v1
kind: StatefulSet
metadata: {name: highlander}
spec:
  replicas: 3
  serviceName: highlander-nodes
  podManagementPolicy: Parallel          # the first node is ready when a majority has started
  template:
    spec:
      affinity:
        podAntiAffinity:                 # a machine that fails takes one node along
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {matchLabels: {app.kubernetes.io/name: highlander}}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 120   # a leader waits up to cluster.election_timeout for a successor
      containers:
        - name: highlander
          image: highlander
          args: [--config.file=/etc/highlander/highlander.yml]
          env:
            - name: HIGHLANDER_NODE_ID
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: HIGHLANDER_CLUSTER_ADVERTISE_ADDRESS
              value: $(HIGHLANDER_NODE_ID).highlander-nodes:6746
          ports:
            - {name: web, containerPort: 6745}
            - {name: cluster, containerPort: 6746}
          startupProbe:                  # a node reads its whole log first: up to 10 minutes
            httpGet: {path: /-/healthy, port: web}
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /-/healthy, port: web}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /-/ready, port: web}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 2Gi}        # the garbage collector knows it
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/highlander}
            - {name: tls, mountPath: /etc/highlander-tls}
      volumes:
        - name: config
          configMap: {name: highlander}
        - name: tls
          secret: {secretName: highlander-tls, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 30Gi}}    # the log takes up to 80 % of it
