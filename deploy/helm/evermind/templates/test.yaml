{{- $commands := list (list "cluster" "wait") (list "lock" "acquire" "helm-test" "--lease=1s") }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "evermind.name" . }}-test
  namespace: {{ quote .Release.Namespace }}
  {{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
  {{- include "evermind.commandMetadata" (dict "root" . "component" "test" "annotations" $hook) | nindent 2 }}
spec: {{- include "evermind.commandPod" (dict "root" . "commands" $commands) | nindent 2 }}
