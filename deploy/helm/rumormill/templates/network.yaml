apiVersion: v1
kind: Service
{{ include "rumormill.metadata" . }}
spec:
  clusterIP: None
  # A node becomes ready by joining, so it has to be found before.
  publishNotReadyAddresses: true
  selector: {{ include "rumormill.podLabels" . }}
  ports:
    # By this name, a node that discovers the pods knows their transport.
    - { name: tls, port: 7946, protocol: TCP }
    - { name: udp, port: 7946, protocol: UDP }
    - { name: admin, port: 7947, protocol: TCP }
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "rumormill.metadata" . }}
spec:
  podSelector:
    matchLabels: {{ include "rumormill.labels" . }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{ include "rumormill.labels" . }}
        {{- range .Values.networkPolicy.peers }}
        - {{ toJson . }}
        {{- end }}
      ports:
        - { port: 7946, protocol: TCP }
        - { port: 7946, protocol: UDP }
    # All but the probes need the token here.
    - ports:
        - { port: 7947, protocol: TCP }
{{- end }}
