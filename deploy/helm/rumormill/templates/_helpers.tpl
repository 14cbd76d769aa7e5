{{- define "rumormill.labels" -}}
{ app.kubernetes.io/name: rumormill, app.kubernetes.io/instance: {{ quote .Release.Name }} }
{{- end }}

{{- define "rumormill.metadata" -}}
metadata:
  name: {{ .Release.Name }}
  labels: {{ include "rumormill.labels" . }}
{{- end }}

{{- define "rumormill.secretName" -}}
{{ .Values.secretName | default .Release.Name }}
{{- end }}
