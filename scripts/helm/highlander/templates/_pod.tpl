{{/* What the pods of the nodes, of the check and of maintenance have in common. */}}

{{- define "highlander.podSettings" -}}
automountServiceAccountToken: {{ .Values.serviceAccount.automountServiceAccountToken }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- with .Values.podSecurityContext }}
securityContext: {{ toJson . }}
{{- end }}
{{- end -}}

{{- define "highlander.containerSettings" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
{{- with .Values.securityContext }}
securityContext: {{ toJson . }}
{{- end }}
volumeMounts:
  - {name: data, mountPath: /data}
  - {name: config, mountPath: /etc/highlander}
  - {name: tls, mountPath: /etc/highlander-tls}
  {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end -}}

{{- define "highlander.volumes" -}}
{{- $name := include "highlander.name" . -}}
- name: config
  configMap: {name: {{ $name }}}
- name: tls
  secret: {secretName: {{ .Values.tls.existingSecret | default (print $name "-tls") | quote }}, defaultMode: 288}   # 0440
{{- with .Values.extraVolumes }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end -}}

{{/* The variables that follow HIGHLANDER_NODE_ID. */}}
{{- define "highlander.env" -}}
- name: HIGHLANDER_CLUSTER_ADVERTISE_ADDRESS
  value: $(HIGHLANDER_NODE_ID).{{ include "highlander.name" . }}-nodes:6746
- {name: HIGHLANDER_CLUSTER_BIND_ADDRESS, value: "0.0.0.0:6746"}
{{- if gt (int .Values.replicas) 1 }}
- {name: HIGHLANDER_CLUSTER_JOIN, value: {{ include "highlander.join" . | quote }}}
{{- end }}
- {name: HIGHLANDER_CLUSTER_TLS_CA_FILE, value: /etc/highlander-tls/ca.crt}
- {name: HIGHLANDER_CLUSTER_TLS_CERT_FILE, value: /etc/highlander-tls/tls.crt}
- {name: HIGHLANDER_CLUSTER_TLS_KEY_FILE, value: /etc/highlander-tls/tls.key}
{{- range $key, $value := .Values.verify }}
- {name: HIGHLANDER_VERIFY_{{ upper $key }}, value: {{ join "," $value | quote }}}
{{- end }}
{{- with .Values.extraEnv }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end -}}

{{/*
The variables of a Job that acts as one node. Takes a list: the chart's root and the node's number.
Commands other than `run` lack most of its flags, but read the variable of each. So extraArgs become variables.
*/}}
{{- define "highlander.jobEnv" -}}
{{- $root := first . -}}
{{- $flags := dict -}}
{{- $args := $root.Values.extraArgs | default list -}}
{{- range $i, $arg := $args -}}
  {{- if hasPrefix "-" $arg -}}
    {{- $parts := splitn "=" 2 $arg -}}
    {{- $variable := print "HIGHLANDER_" (trimAll "-" $parts._0 | replace "." "_" | replace "-" "_" | upper) -}}
    {{- $next := index (append $args "-") (add1 $i) -}}
    {{- $value := ternary "true" $next (hasPrefix "-" $next) -}}
    {{- if contains "=" $arg }}{{ $value = $parts._1 }}{{ end -}}
    {{- $_ := set $flags $variable (append (get $flags $variable | default list) $value) -}}
  {{- end -}}
{{- end -}}
- {name: HIGHLANDER_NODE_ID, value: {{ include "highlander.name" $root }}-{{ last . }}}
{{- range include "highlander.env" $root | fromYamlArray }}
{{- if not (hasKey $flags .name) }}
- {{ toJson . }}
{{- end }}
{{- end }}
{{- range $variable, $values := $flags }}
- {name: {{ $variable }}, value: {{ join (eq $variable "HIGHLANDER_REMOTE_WRITE_URL" | ternary " " ",") $values | quote }}}
{{- end }}
{{- end -}}

{{/*
The metadata of a Job's pod. Takes a list: the chart's root, the Job's purpose, and more annotations.
No selector of the nodes may match the pod, and the sidecar of a service mesh would keep it from ending.
*/}}
{{- define "highlander.jobPodMetadata" -}}
{{- $root := first . -}}
{{- $labels := dict "app.kubernetes.io/name" (print "highlander-" (index . 1)) "app.kubernetes.io/instance" $root.Release.Name "sidecar.istio.io/inject" "false" -}}
{{- $annotations := dict "linkerd.io/inject" "disabled" -}}
labels: {{ merge $labels ($root.Values.podLabels | default dict) | toJson }}
annotations: {{ merge $annotations (last . | default dict) ($root.Values.podAnnotations | default dict) | toJson }}
{{- end -}}
