{{/*
Refuses values that would stop the cluster, or that Kubernetes would refuse halfway through an upgrade. Each guard
renders its complaint, or nothing. With `helm template`, lookup finds no objects, and only the first guard works.
*/}}
{{- define "highlander.guards" -}}
{{- $name := include "highlander.name" . -}}
{{- $facts := dict "root" . "name" $name "kubectl" (print "kubectl -n " .Release.Namespace) -}}
{{- $_ := set $facts "live" (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) -}}
{{- range list "values" "replicas" "removed" "persistence" "secret" "maintenance" -}}
  {{- with include (print "highlander.guard." .) $facts | trim }}{{ fail (print "\n\n" .) }}{{ end -}}
{{- end -}}
{{- end -}}

{{- define "highlander.guard.values" -}}
{{- $values := .root.Values }}
{{- if not $values.config }}
config is empty: expected --set-file config=highlander.yml
{{- end }}
{{- if not $values.image.repository }}
image.repository is empty: expected where the image is. docs/kubernetes.md shows how to build and push it.
{{- end }}
{{- with include "highlander.webSetting" (list .root "listen_address") }}{{ if not (or (eq . "?") (hasSuffix ":6745" .)) }}
config: web.listen_address: expected port 6745, where the probes and the Service go, got {{ . }}
{{- end }}{{ end }}
{{- range keys (include "highlander.selector" .root | fromYaml) | sortAlpha }}{{ if hasKey ($values.podLabels | default dict) . }}
podLabels: the chart selects its pods by {{ . }}, so that cannot be set
{{- end }}{{ end }}
{{- if ge (int $values.maintenance.node) (int $values.replicas) }}
maintenance.node: expected a number below {{ $values.replicas }}, got {{ $values.maintenance.node }}
{{- end }}
{{- end -}}

{{/*
A node whose pod is gone still counts for the majority. The volumes show which nodes there are, also while they are
stopped or the release is uninstalled.
*/}}
{{- define "highlander.guard.replicas" -}}
{{- $wanted := int .root.Values.replicas }}
{{- $pods := list }}
{{- $claims := list }}
{{- range untilStep $wanted (dig "spec" "replicas" 0 .live | default 5 | int) 1 }}
  {{- $pod := printf "%s-%d" $.name . }}
  {{- $claim := lookup "v1" "PersistentVolumeClaim" $.root.Release.Namespace (print "data-" $pod) }}
  {{- $isRemoved := dig "metadata" "annotations" "highlander/removed" "" $claim }}
  {{- if and (dig "spec" "volumeName" "" $claim) (not $isRemoved) }}
    {{- $pods = prepend $pods $pod }}
    {{- $claims = append $claims (print "data-" $pod) }}
  {{- end }}
{{- end }}
{{- if $pods }}
replicas={{ $wanted }} would stop nodes that still count for the majority. Remove them from the running cluster first:
{{ range $pods }}
  {{ $.kubectl }} exec {{ $.name }}-0 -- /highlander cluster remove --force {{ . }}
{{- end }}

When `/highlander cluster status` no longer lists them, mark their volumes:

  {{ .kubectl }} annotate pvc {{ join " " $claims }} highlander/removed=true

Then repeat this command, and delete those volumes:

  {{ .kubectl }} delete pvc {{ join " " $claims }}
{{- if not .live }}

If the volumes are left from an earlier installation, start it with its number of replicas, or delete all of them.
{{- end }}
{{- end }}
{{- end -}}

{{/* A removed node refuses to start. And its mark would let a later, smaller number of replicas pass. */}}
{{- define "highlander.guard.removed" -}}
{{- $claims := list }}
{{- range untilStep (dig "spec" "replicas" 0 .live | int) (int .root.Values.replicas) 1 }}
  {{- $name := printf "data-%s-%d" $.name . }}
  {{- $claim := lookup "v1" "PersistentVolumeClaim" $.root.Release.Namespace $name }}
  {{- if dig "metadata" "annotations" "highlander/removed" "" $claim }}{{ $claims = append $claims $name }}{{ end }}
{{- end }}
{{- if $claims }}
replicas={{ .root.Values.replicas }} would start nodes that were removed from the cluster. Delete their volumes, and repeat this command:

  {{ .kubectl }} delete pvc {{ join " " $claims }}
{{- end }}
{{- end -}}

{{- define "highlander.guard.persistence" -}}
{{- if .live }}
{{- $has := (first .live.spec.volumeClaimTemplates).spec }}
{{- $wanted := .root.Values.persistence }}
{{- $growth := sub (include "highlander.bytes" $wanted.size) (include "highlander.bytes" $has.resources.requests.storage) }}
{{- $hasOtherClass := ne ($has.storageClassName | default "") ($wanted.storageClass | default "") }}
{{- if or $growth $hasOtherClass }}
persistence: the StatefulSet has size={{ $has.resources.requests.storage }} and storageClass={{ $has.storageClassName | default "" | quote }}, and Kubernetes cannot change these.
{{- if and (gt $growth 0) (not $hasOtherClass) }}
Enlarge each volume, which its StorageClass must allow. The nodes use the room without a restart.
{{ range until (dig "spec" "replicas" 0 .live | default .root.Values.replicas | int) }}
  {{ $.kubectl }} patch pvc data-{{ $.name }}-{{ . }} -p '{"spec":{"resources":{"requests":{"storage":"{{ $wanted.size }}"}}}}'
{{- end }}
{{- else }}
Only new volumes can be smaller or of another class: replace the disks afterwards, one at a time, as docs/kubernetes.md
shows. A single node would lose its backlog, so let it deliver that first.
{{- end }}

Delete the StatefulSet without its pods, which keep running. Then repeat this command.

  {{ .kubectl }} delete statefulset {{ .name }} --cascade=orphan
{{- end }}
{{- end }}
{{- end -}}

{{/*
Helm also deletes a Secret that somebody has put in the place of the release's own, and a chart cannot adopt that one.
Release 1.3.0 did not record whether it had a Secret; one that was last written before the installation is not its.
*/}}
{{- define "highlander.guard.secret" -}}
{{- $own := print .name "-tls" }}
{{- $hadSecret := dig "metadata" "annotations" "highlander/has-secret" "unknown" .live }}
{{- if and .live (eq .root.Values.tls.existingSecret $own) (ne $hadSecret "false") (not (include "highlander.rendersSecret" .root)) }}
{{- $secret := lookup "v1" "Secret" .root.Release.Namespace $own }}
{{- $isReplaced := false }}
{{- range dig "metadata" "managedFields" list $secret }}
  {{- if gt (.time | default "") $.live.metadata.creationTimestamp }}{{ $isReplaced = true }}{{ end }}
{{- end }}
{{- if and $isReplaced (ne (dig "metadata" "annotations" "helm.sh/resource-policy" "" $secret) "keep") }}
tls.existingSecret: Helm may take {{ $own }} for the Secret that it once made, and delete it. Protect it, and repeat this command:

  {{ .kubectl }} annotate secret {{ $own }} helm.sh/resource-policy=keep
{{- end }}
{{- end }}
{{- end -}}

{{/* `cluster recover` refuses while other nodes have a leader, but it cannot ask nodes that are stopped. */}}
{{- define "highlander.guard.maintenance" -}}
{{- $isCluster := gt (dig "spec" "replicas" 0 .live | int) 1 }}
{{- if and .root.Values.maintenance.command $isCluster (dig "status" "readyReplicas" 0 .live) }}
{{- $pod := printf "%s-%d" .name (int .root.Values.maintenance.node) }}
maintenance.command would stop a cluster that has a leader. A damaged node gets its data from the others, on a new disk:

  {{ .kubectl }} delete pvc/data-{{ $pod }} pod/{{ $pod }}
{{- end }}
{{- end -}}
