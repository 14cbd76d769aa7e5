apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "rumormill.metadata" . }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{ include "rumormill.labels" . }}
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "rumormill.metadata" . }}
spec:
  serviceName: {{ include "rumormill.name" $ | quote }}
  replicas: {{ int .Values.replicas }}
  minReadySeconds: {{ int .Values.minReadySeconds }}
  # Nodes look for each other, in no order.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ include "rumormill.labels" . }}
  template:
    metadata:
      labels: {{ include "rumormill.podLabels" . }}
      annotations:
        # The keys in that file change only with a restart.
        checksum/config: {{ include (print .Template.BasePath "/config.yaml") . | sha256sum | quote }}
    spec:
      serviceAccountName: {{ include "rumormill.name" $ | quote }}
      enableServiceLinks: false
      # The time to drain, and more than leave.deadline.
      terminationGracePeriodSeconds: {{ add .Values.drainSeconds (include "rumormill.leaveSeconds" .) 5 }}
      securityContext:
        {{- range $key, $value := .Values.podSecurityContext }}
        {{- if not (kindIs "invalid" $value) }}
        {{ $key }}: {{ toJson $value }}
        {{- end }}
        {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ include "rumormill.labels" . }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{ toJson . }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{ toJson . }}
      {{- end }}
      containers:
        - name: node
          image: {{ .Values.image.repository }}:{{ include "rumormill.text" .Values.image.tag | default .Chart.AppVersion }}
          args:
            - node
            - --config=/etc/rumormill/node.toml
            - --json
            - --no-messages
            {{- with include "rumormill.arguments" . }}
            {{- trim . | nindent 12 }}
            {{- end }}
          env:
            - name: RUMORMILL__NODE__NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            # For commands in the pod, whatever its user.
            - name: RUMORMILL_ADMIN
              value: /tmp/rumormill/admin.sock
          ports:
            - { name: tls, containerPort: 7946, protocol: TCP }
            - { name: udp, containerPort: 7946, protocol: UDP }
            - { name: admin, containerPort: 7947, protocol: TCP }
          livenessProbe:
            httpGet: { path: /healthz, port: admin }
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: admin }
            periodSeconds: 5
            {{- if semverCompare "<1.34.0-0" .Capabilities.KubeVersion.Version }}
            # Before Kubernetes 1.34, an update of a parallel set goes on as soon as a pod is ready, whatever
            # minReadySeconds says. This delay keeps the pause. Nodes find the pod meanwhile.
            initialDelaySeconds: {{ int .Values.minReadySeconds }}
            {{- end }}
          {{- if .Values.drainSeconds }}
          # SIGTERM follows, on which the node sends its queued messages and leaves.
          lifecycle:
            preStop:
              sleep: { seconds: {{ .Values.drainSeconds }} }
          {{- end }}
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          # Whole directories, since a single file (subPath) would not follow changes.
          volumeMounts:
            - { name: config, mountPath: /etc/rumormill, readOnly: true }
            - { name: secret, mountPath: /run/secrets/rumormill, readOnly: true }
            {{- if (.Values.tls).secretName }}
            - { name: tls, mountPath: /run/secrets/rumormill-tls, readOnly: true }
            {{- end }}
            - { name: state, mountPath: /var/lib/rumormill }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: config
          configMap: { name: {{ include "rumormill.name" $ | quote }} }
        - name: secret
          secret: { secretName: {{ include "rumormill.secretName" . | quote }}, defaultMode: 0440 }
        {{- with (.Values.tls).secretName }}
        - name: tls
          secret: { secretName: {{ quote . }}, defaultMode: 0440 }
        {{- end }}
        # A restarted container keeps its key. A new pod is a new node with the same name.
        - name: state
          emptyDir: { medium: Memory, sizeLimit: 16Mi }
        - name: tmp
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
