{{- $hasOperator := .Capabilities.APIVersions.Has "monitoring.coreos.com/v1" }}
{{- if and $hasOperator .Values.monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "highlander.metadata" (list . "" .Values.monitoring.labels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "highlander.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: web
      {{- with .Values.monitoring.endpoint }}{{ toYaml . | nindent 6 }}{{ end }}
{{- end }}
{{- if and $hasOperator .Values.monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "highlander.metadata" (list . "" .Values.monitoring.labels) | nindent 2 }}
spec: {{- .Files.Get "files/alerts.yml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "highlander.metadata" (list . "-dashboard" (dict "grafana_dashboard" "1")) | nindent 2 }}
data:
  highlander.json: {{ .Files.Get "files/dashboard.json" | toJson }}
{{- end }}
