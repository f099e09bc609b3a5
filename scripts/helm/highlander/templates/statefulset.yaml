{{- $name := include "highlander.name" . }}
{{- $probes := .Values.probes }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "highlander.metadata" (list . "") | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  podManagementPolicy: Parallel          # the first node is ready when a majority has started
  selector:
    matchLabels: {{- include "highlander.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "highlander.selector" . | nindent 8 }}
      annotations:                       # after a change of the file, the nodes restart one after another
        checksum/config: {{ sha256sum .Values.config | quote }}
    spec:
      {{- if .Values.spreadOverMachines }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "highlander.selector" . | nindent 18 }}
      {{- end }}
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
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      containers:
        - name: highlander
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          args: {{ prepend .Values.extraArgs "--config.file=/etc/highlander/highlander.yml" | toJson }}
          env:
            - name: HIGHLANDER_NODE_ID
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: HIGHLANDER_CLUSTER_ADVERTISE_ADDRESS
              value: $(HIGHLANDER_NODE_ID).{{ $name }}-nodes:6746
            - {name: HIGHLANDER_CLUSTER_BIND_ADDRESS, value: "0.0.0.0:6746"}
            {{- if gt (int .Values.replicas) 1 }}
            - {name: HIGHLANDER_CLUSTER_JOIN, value: {{ include "highlander.join" . | quote }}}
            {{- end }}
            - {name: HIGHLANDER_CLUSTER_TLS_CA_FILE, value: /etc/highlander-tls/ca.crt}
            - {name: HIGHLANDER_CLUSTER_TLS_CERT_FILE, value: /etc/highlander-tls/tls.crt}
            - {name: HIGHLANDER_CLUSTER_TLS_KEY_FILE, value: /etc/highlander-tls/tls.key}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: web, containerPort: 6745}
            - {name: cluster, containerPort: 6746}
          startupProbe:                  # a node reads its whole log first: up to 10 minutes
            httpGet: {path: {{ $probes.pathPrefix }}/-/healthy, port: web, scheme: {{ $probes.scheme }}}
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: {{ $probes.pathPrefix }}/-/healthy, port: web, scheme: {{ $probes.scheme }}}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: {{ $probes.pathPrefix }}/-/ready, port: web, scheme: {{ $probes.scheme }}}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/highlander}
            - {name: tls, mountPath: /etc/highlander-tls}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        - name: tls
          secret: {secretName: {{ .Values.tls.existingSecret | default (print $name "-tls") | quote }}, defaultMode: 288}   # 0440
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {{- include "highlander.selector" . | nindent 10 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.persistence.size }}}}
