{{- if include "highlander.enabled" . }}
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
    {{- $endpoint := dict "port" "web" }}
    {{- if eq .Values.probes.scheme "HTTPS" }}{{ $_ := set $endpoint "scheme" "https" }}{{ end }}
    {{- with include "highlander.pathPrefix" . }}{{ $_ := set $endpoint "path" (print . "/metrics") }}{{ end }}
    {{- $endpoint = mergeOverwrite $endpoint (.Values.monitoring.endpoint | default dict) }}
    {{- /* Every Prometheus shard evaluates the alerts, so every shard must scrape all nodes. */}}
    {{- $onAllShards := dict "action" "replace" "targetLabel" "__tmp_disable_sharding" "replacement" "true" }}
    - {{ set $endpoint "relabelings" (prepend ($endpoint.relabelings | default list) $onAllShards) | toJson }}
{{- end }}
{{- if and $hasOperator .Values.monitoring.alerts }}
{{- $behind := .Values.monitoring.destinationBehindSeconds | default 600 | int }}
{{- $alerts := .Files.Get "files/alerts.yml" | replace ") > 600\n" (printf ") > %d\n" $behind) | fromYaml }}
{{- /* The chart knows which targets there must be. So the alert fires if they never came, and ends with the release. */}}
{{- $name := include "highlander.name" . }}
{{- range $rule := (first $alerts.groups).rules }}
  {{- if and (eq $rule.alert "HighlanderAbsent") $.Values.monitoring.podMonitor }}
    {{- $_ := set $rule "expr" (printf `absent(up{namespace=%q, pod=~"%s-[0-9]+"})` $.Release.Namespace $name) }}
    {{- $_ := set $rule.labels "job" (print $.Release.Namespace "/" $name) }}
  {{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "highlander.metadata" (list . "" .Values.monitoring.labels) | nindent 2 }}
spec: {{- toYaml $alerts | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "highlander.metadata" (list . "-dashboard" (dict "grafana_dashboard" "1")) | nindent 2 }}
data:
  highlander.json: {{ .Files.Get "files/dashboard.json" | toJson }}
{{- end }}
{{- end }}
