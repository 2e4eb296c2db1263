{{- $name := include "carillon.name" . }}
{{- $domain := include "carillon.domain" . }}
{{- $scheme := empty .Values.tls.secret | ternary "HTTP" "HTTPS" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "carillon.metadata" . | nindent 2 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # A pod is ready only with a majority, so all start at once. Updates still go one by one.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "carillon.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "carillon.selector" . | nindent 8 }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      # Their variables would begin with CARILLON_, as those of options do.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      affinity:
        {{- with .Values.affinity }}{{ toYaml . | nindent 8 }}{{ else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "carillon.selector" . | nindent 20 }}
        {{- end }}
      containers:
        - name: carillon
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
          args:
            - server
            - --id=$(POD_NAME)
            - --dir=/data/node
            - --client=:7400
            - --peer=:7401
            - --gossip=:7402
            - --http=:7480
            # Gossip spreads the address of a new pod sooner than DNS does.
            - --advertise=$(POD_IP)
            - --bootstrap-expect={{ .Values.replicas }}
            {{- range until (int .Values.replicas) }}
            - --join={{ $name }}-{{ . }}.{{ $domain }}
            {{- end }}
            {{- if .Values.tls.secret }}
            - --tls=/secrets/tls
            {{- end }}
            {{- if .Values.auth.secret }}
            - --auth
            - --admin-token-file=/secrets/auth/token
            {{- end }}
            {{- range $option, $value := .Values.options }}
            - {{ printf "--%s=%s" $option (kindIs "float64" $value | ternary (toJson $value) (join "," $value)) | quote }}
            {{- end }}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            {{- /* These two let kubectl exec run the commands of a client. */}}
            {{- if .Values.tls.secret }}
            - {name: CARILLON_TLS, value: /secrets/tls}
            {{- end }}
            {{- if .Values.auth.secret }}
            - {name: CARILLON_TOKEN_FILE, value: /secrets/auth/token}
            {{- end }}
            {{- with .Values.env }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: client, containerPort: 7400}
            - {name: peer, containerPort: 7401}
            - {name: gossip, containerPort: 7402}
            - {name: gossip-udp, containerPort: 7402, protocol: UDP}
            - {name: web, containerPort: 7480}
          # A long log is read before the port opens.
          startupProbe:
            httpGet: {path: /livez, port: web, scheme: {{ $scheme }}}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: web, scheme: {{ $scheme }}}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: web, scheme: {{ $scheme }}}
            periodSeconds: 3
            timeoutSeconds: 2
          resources: {{ toJson .Values.resources }}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- if .Values.tls.secret }}
            - {name: tls, mountPath: /secrets/tls, readOnly: true}
            {{- end }}
            {{- if .Values.auth.secret }}
            - {name: auth, mountPath: /secrets/auth, readOnly: true}
            {{- end }}
      volumes:
        {{- if .Values.tls.secret }}
        - name: tls
          projected:
            sources:
              {{- range list .Values.tls.secret .Values.tls.gossipSecret | compact }}
              - secret: {name: {{ quote . }}}
              {{- end }}
        {{- end }}
        {{- with .Values.auth.secret }}
        - {name: auth, secret: {secretName: {{ quote . }}}}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
