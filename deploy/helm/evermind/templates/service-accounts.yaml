{{- if not (.Values.serviceAccount).existing }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "evermind.serviceAccount" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "evermind.labels" . | nindent 4 }}
  {{- with (.Values.serviceAccount).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
---
# A hook cannot rely on the account above: the running revision may not have it.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "evermind.name" . }}-hook
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "evermind.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,pre-upgrade,post-upgrade,pre-rollback
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
