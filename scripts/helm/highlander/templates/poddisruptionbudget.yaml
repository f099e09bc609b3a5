{{- if include "highlander.enabled" . }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "highlander.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "highlander.selector" . | nindent 6 }}
{{- end }}
