{{/* The name of all objects. The alerts need "highlander" in the name of the job. A pod's revision label adds 11 characters. */}}
{{- define "highlander.name" -}}
{{- if contains "highlander" .Release.Name -}}
{{ .Release.Name | trunc 52 | trimSuffix "-" }}
{{- else -}}
{{ .Release.Name | trunc 41 | trimSuffix "-" }}-highlander
{{- end -}}
{{- end -}}

{{- define "highlander.selector" -}}
app.kubernetes.io/name: highlander
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* Takes a list: the chart's root, what follows the name, and optionally more labels. */}}
{{- define "highlander.metadata" -}}
{{- $root := first . -}}
name: {{ include "highlander.name" $root }}{{ index . 1 }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "highlander.selector" $root | nindent 2 }}
  {{- range slice . 2 }}{{ with . }}{{ toYaml . | nindent 2 }}{{ end }}{{ end }}
{{- end -}}

{{- define "highlander.join" -}}
{{- $name := include "highlander.name" . -}}
{{- range $i := until (int .Values.replicas) }}{{ if $i }},{{ end }}{{ $name }}-{{ $i }}.{{ $name }}-nodes:6746{{ end -}}
{{- end -}}
