{{- if include "highlander.enabled" . }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "highlander.metadata" (list . "") | nindent 2 }}
data:
  highlander.yml: {{ toJson .Values.config }}
{{- end }}
