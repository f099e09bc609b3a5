{{- if include "highlander.enabled" . }}
{{- if .Values.maintenance.command }}
{{- $node := int .Values.maintenance.node }}
{{- $pod := printf "%s-%d" (include "highlander.name" .) $node }}
# A Job cannot be changed, so each revision has its own.
apiVersion: batch/v1
kind: Job
metadata: {{- include "highlander.metadata" (list . (print "-task-" .Release.Revision)) | nindent 2 }}
spec:
  backoffLimit: 0
  template:
    metadata: {{- include "highlander.jobPodMetadata" (list . "maintenance" .Values.check.podAnnotations) | nindent 6 }}
    spec:
      restartPolicy: Never
      affinity:                          # all machines have one operating system: this waits until the node's pod is gone
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/os
              labelSelector:
                matchLabels: {statefulset.kubernetes.io/pod-name: {{ $pod }}}
      {{- with include "highlander.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- include "highlander.podSettings" . | nindent 6 }}
      containers:
        - name: maintenance
          command: [/highlander]
          args: {{ append (splitList " " .Values.maintenance.command | compact) "--config.file=/etc/highlander/highlander.yml" | toJson }}
          {{- include "highlander.containerSettings" . | nindent 10 }}
          env: {{- include "highlander.jobEnv" (list . $node) | nindent 12 }}
          resources: {{ toJson .Values.resources }}
      volumes:
        - {name: data, persistentVolumeClaim: {claimName: data-{{ $pod }}}}
        {{- include "highlander.volumes" . | nindent 8 }}
{{- end }}
{{- end }}
