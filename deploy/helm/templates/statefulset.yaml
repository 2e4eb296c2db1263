{{- $name := include "carillon.name" . }}
{{- $scheme := empty .Values.tls.secret | ternary "HTTP" "HTTPS" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "carillon.metadata" . | nindent 2 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # A pod is ready only with a majority, so all start at once. With this policy an update begins even while a pod is
  # down, so the preStop hook below has to protect the majority.
  podManagementPolicy: Parallel
  # With an explicit partition, a pod that is deleted during an update comes back with the new template.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {partition: 0}
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "carillon.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "carillon.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      # Their variables would begin with CARILLON_, as those of options do.
      enableServiceLinks: false
      automountServiceAccountToken: false
      serviceAccountName: {{ quote .Values.serviceAccountName }}
      priorityClassName: {{ quote .Values.priorityClassName }}
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      securityContext: {{ toJson .Values.podSecurityContext }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}{{ toYaml . | nindent 8 }}{{ else }}
        {{- with .Values.zones.label }}
        - topologyKey: {{ quote . }}
          maxSkew: 1
          whenUnsatisfiable: {{ $.Values.zones.required | ternary "DoNotSchedule" "ScheduleAnyway" }}
          labelSelector:
            matchLabels: {{- include "carillon.selector" $ | nindent 14 }}
        {{- end }}
        {{- end }}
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
          {{- with .Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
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
            {{- if .Values.tls.secret }}
            - --tls=/secrets/tls
            {{- end }}
            {{- if .Values.auth.secret }}
            - --auth
            - --admin-token-file=/secrets/auth/token
            {{- end }}
            {{- range $option, $value := .Values.options }}
            - {{ printf "--%s=%s" $option (include "carillon.option" $value) | quote }}
            {{- end }}
          envFrom:
            - configMapRef: {name: {{ $name }}-bootstrap}
            {{- with .Values.backup.secret }}
            - secretRef: {name: {{ quote . }}}
            {{- end }}
            {{- with .Values.envFrom }}{{ toYaml . | nindent 12 }}{{ end }}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            {{- with .Values.zones.label }}
            # Kubernetes copies the zone from the machine to the pod. If it does not, the value is empty.
            - name: CARILLON_SERVER_FAILURE_DOMAIN
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ . }}']"}}
            {{- end }}
            {{- include "carillon.variables" . | nindent 12 }}
            {{- /* These two let the preStop hook and kubectl exec run the commands of a client. */}}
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
            terminationGracePeriodSeconds: 30
          livenessProbe:
            httpGet: {path: /livez, port: web, scheme: {{ $scheme }}}
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: {path: /readyz, port: web, scheme: {{ $scheme }}}
            periodSeconds: 3
            timeoutSeconds: 2
          # The node keeps running until it can stop without taking a majority away. If the command fails, it stops.
          lifecycle:
            preStop:
              exec:
                command:
                  - /carillon
                  - cluster
                  - ok-to-stop
                  - --wait
                  - --while-resolves={{ $name }}-ready.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}.
          resources: {{ include "carillon.resources" . }}
          securityContext: {{ toJson .Values.securityContext }}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- if .Values.tls.secret }}
            - {name: tls, mountPath: /secrets/tls, readOnly: true}
            {{- end }}
            {{- if .Values.auth.secret }}
            - {name: auth, mountPath: /secrets/auth, readOnly: true}
            {{- end }}
            {{- if .Values.auth.jwt.rules }}
            - {name: jwt, mountPath: /config/jwt, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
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
        {{- if .Values.auth.jwt.rules }}
        - {name: jwt, configMap: {name: {{ $name }}-jwt}}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
