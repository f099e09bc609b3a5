{{- if include "highlander.enabled" . }}
{{- if .Values.check.enabled }}
{{- $name := include "highlander.name" . }}
{{- $hooks := ternary "pre-install,pre-upgrade" "pre-upgrade" .Chart.IsRoot }}
{{- $container := include "highlander.containerSettings" . }}
# All pods read one ConfigMap whenever they start. So the new file is tried in a copy, before Helm changes anything.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "highlander.metadata" (list . "-check") | nindent 2 }}
  annotations:
    helm.sh/hook: {{ $hooks }}
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data:
  highlander.yml: {{ toJson .Values.config }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "highlander.metadata" (list . "-check") | nindent 2 }}
  annotations:
    helm.sh/hook: {{ $hooks }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 900             # longer than Helm waits, so that a pod without its image can still be looked at
  ttlSecondsAfterFinished: 86400
  template:
    metadata: {{- include "highlander.jobPodMetadata" (list . "check" .Values.check.podAnnotations) | nindent 6 }}
    spec:
      restartPolicy: Never
      {{- /* An account that this release creates may not exist yet. */}}
      {{- $account := include "highlander.serviceAccount" . }}
      {{- if and $account (or (not .Values.serviceAccount.create) (lookup "v1" "ServiceAccount" .Release.Namespace $account)) }}
      serviceAccountName: {{ quote $account }}
      {{- end }}
      {{- include "highlander.podSettings" . | nindent 6 }}
      {{- if not .Values.tls.existingSecret }}
      initContainers:                    # the release's certificate may not exist yet, so another one takes its place
        - name: ca
          command: [/highlander, tls, ca, --dir=/etc/highlander-tls]
          {{- $container | nindent 10 }}
          resources: {{ toJson .Values.check.resources }}
        - name: certificate
          command: [/highlander, tls, node, tls, --dir=/etc/highlander-tls]
          {{- $container | nindent 10 }}
          resources: {{ toJson .Values.check.resources }}
      {{- end }}
      containers:
        - name: check
          command: [/highlander, config, check, /etc/highlander/highlander.yml]
          {{- $container | nindent 10 }}
          env: {{- include "highlander.jobEnv" (list . 0) | nindent 12 }}
          resources: {{ toJson .Values.check.resources }}
          terminationMessagePolicy: FallbackToLogsOnError
      volumes:
        - {name: data, emptyDir: {}}
        - {name: config, configMap: {name: {{ $name }}-check}}
        {{- with .Values.tls.existingSecret }}
        - {name: tls, secret: {secretName: {{ quote . }}, defaultMode: 288}}
        {{- else }}
        - {name: tls, emptyDir: {medium: Memory}}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
{{- end }}
{{- end }}
