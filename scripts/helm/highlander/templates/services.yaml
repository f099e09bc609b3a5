{{- if include "highlander.enabled" . }}
# Where Prometheus writes.
apiVersion: v1
kind: Service
metadata: {{- include "highlander.metadata" (list . "") | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- if ne .Values.service.type "ClusterIP" }}
  type: {{ .Values.service.type }}
  {{- end }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{- include "highlander.selector" . | nindent 4 }}
  ports:
    - {name: web, port: 6745, targetPort: web}
---
# The names by which the nodes find each other. They must resolve before a node is ready: it becomes ready by finding the others.
apiVersion: v1
kind: Service
metadata: {{- include "highlander.metadata" (list . "-nodes") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "highlander.selector" . | nindent 4 }}
  ports:
    - {name: cluster, port: 6746, targetPort: cluster}
{{- end }}
