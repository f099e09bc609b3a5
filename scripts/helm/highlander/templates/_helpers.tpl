{{/*
Every template begins with this. It is empty for a chart that is turned off.

`helm upgrade --reuse-values` takes the defaults from the installed chart too. Those of 1.3.0 lack "enabled", and
rendering nothing would delete the nodes.
*/}}
{{- define "highlander.enabled" -}}
{{- if not (hasKey .Values "enabled") }}{{ fail "the chart's defaults are missing: use --reset-then-reuse-values" }}{{ end -}}
{{- if .Values.enabled }}true{{ end -}}
{{- end -}}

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

{{- define "highlander.serviceAccount" -}}
{{- $account := .Values.serviceAccount -}}
{{ $account.name | default (ternary (include "highlander.name" .) "" $account.create) }}
{{- end -}}

{{/* Takes a list: the chart's root and a key of the section web. It is "?" if only a node can know the value. */}}
{{- define "highlander.webSetting" -}}
{{- $root := first . -}}
{{- $key := last . -}}
{{- $web := get (fromYaml $root.Values.config) "web" -}}
{{- $overrides := list $root.Values.extraArgs $root.Values.extraEnv | toJson | lower | replace "-" "_" | replace "." "_" -}}
{{- $value := get (kindIs "map" $web | ternary $web dict) $key | default "" | toString -}}
{{- if or (contains "${" $value) (contains (print "web_" $key) $overrides) }}?{{ else }}{{ $value }}{{ end -}}
{{- end -}}

{{- define "highlander.pathPrefix" -}}
{{- $ofURL := regexReplaceAll "^[^/]*//[^/]*" (include "highlander.webSetting" (list . "external_url")) "" -}}
{{- $prefix := .Values.probes.pathPrefix | default (include "highlander.webSetting" (list . "route_prefix")) | default $ofURL -}}
{{- with trimAll "/?" $prefix }}/{{ . }}{{ end -}}
{{- end -}}

{{/* The number of bytes in a quantity. Kubernetes returns 1536Gi for 1.5Ti. */}}
{{- define "highlander.bytes" -}}
{{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 0x400 "Mi" 0x100000 "Gi" 0x40000000 "Ti" 0x10000000000 "Pi" 0x4000000000000 -}}
{{- mulf (regexFind "^[0-9.]+" .) (get $units (regexFind "[A-Za-z]*$" .)) | int64 -}}
{{- end -}}

{{/*
Whether the release has the Secret of the cluster port. Helm deletes what a release no longer has, unless the object says
"keep". So if tls.existingSecret names the release's own Secret, that stays in the release until it says so.
*/}}
{{- define "highlander.rendersSecret" -}}
{{- $own := print (include "highlander.name" .) "-tls" -}}
{{- if not .Values.tls.existingSecret -}}
  {{- if not .Values.tls.certManager }}true{{ end -}}
{{- else if eq .Values.tls.existingSecret $own -}}
  {{- $annotations := lookup "v1" "Secret" .Release.Namespace $own | dig "metadata" "annotations" dict -}}
  {{- $isOurs := eq (get $annotations "meta.helm.sh/release-name") .Release.Name -}}
  {{- if and .Release.IsUpgrade $isOurs (ne (get $annotations "helm.sh/resource-policy") "keep") }}true{{ end -}}
{{- end -}}
{{- end -}}
