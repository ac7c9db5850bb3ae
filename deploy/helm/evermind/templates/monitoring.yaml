{{- $labels := merge (include "evermind.labels" . | fromYaml) .Values.metrics.labels }}
{{- if .Values.metrics.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "evermind.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  # The headless Service, which also lists the nodes that are not ready.
  selector:
    matchLabels: {{- include "evermind.selector" . | nindent 6 }}
  endpoints:
    - port: https
      scheme: https
      interval: 15s
      authorization:
        credentials: { name: {{ include "evermind.secret" . | quote }}, key: metrics-token }
      tlsConfig:
        serverName: {{ include "evermind.host" . }}
        ca: { secret: { name: {{ include "evermind.caSecret" . | quote }}, key: ca.crt } }
      relabelings:
        # The alerts expect one job for each cluster, whose name begins with `evermind`.
        - { action: replace, targetLabel: job, replacement: evermind/{{ .Release.Namespace }}/{{ .Release.Name }} }
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
{{- if .Values.metrics.prometheusRule }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "evermind.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
spec: {{- .Files.Get "alerts.yaml" | nindent 2 }}
{{- end }}
