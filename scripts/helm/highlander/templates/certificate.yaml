{{- if include "highlander.enabled" . }}
{{- $name := include "highlander.name" . }}
{{- if and .Values.tls.existingSecret .Values.tls.certManager }}
{{- fail "set either tls.existingSecret or tls.certManager" }}
{{- else if .Values.tls.certManager }}
# Whoever has a certificate of this CA may act as a node, so the CA signs nothing else.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "highlander.metadata" (list . "-root") | nindent 2 }}
spec: {selfSigned: {}}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "highlander.metadata" (list . "-ca") | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $name }}-ca
  secretName: {{ $name }}-ca
  duration: 87600h
  privateKey: {algorithm: ECDSA, rotationPolicy: Never}
  issuerRef: {name: {{ $name }}-root}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "highlander.metadata" (list . "-ca") | nindent 2 }}
spec: {ca: {secretName: {{ $name }}-ca}}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "highlander.metadata" (list . "") | nindent 2 }}
spec:
  commonName: {{ $name }}
  secretName: {{ $name }}-tls
  duration: 8760h
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA}
  issuerRef: {name: {{ $name }}-ca}
{{- else if include "highlander.rendersSecret" . }}
apiVersion: v1
kind: Secret
metadata: {{- include "highlander.metadata" (list . "-tls") | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
{{- with lookup "v1" "Secret" .Release.Namespace (print $name "-tls") }}
type: {{ .type }}
data: {{- toYaml .data | nindent 2 }}
{{- else }}
{{- $ca := genCA (print $name "-ca") 3650 }}
{{- $node := genSignedCert $name nil nil 3650 $ca }}
type: kubernetes.io/tls
data:
  ca.crt: {{ b64enc $ca.Cert }}
  tls.crt: {{ b64enc $node.Cert }}
  tls.key: {{ b64enc $node.Key }}
{{- end }}
{{- end }}
{{- end }}
