{{- $labels := merge (include "rumormill.labels" . | fromYaml) .Values.monitoring.labels }}
{{- if .Values.monitoring.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "rumormill.name" $ | quote }}
  labels: {{ toJson $labels }}
spec:
  # The rules expect the job `rumormill`.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{ include "rumormill.labels" . }}
  endpoints:
    - port: admin
      path: /metrics
      authorization:
        credentials: { name: {{ include "rumormill.secretName" . | quote }}, key: token }
{{- end }}
{{- with .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "rumormill.name" $ | quote }}
  labels: {{ toJson $labels }}
spec:
  {{- nindent 2 . }}
{{- end }}
