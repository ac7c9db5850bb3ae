{{- /* Not a post-install hook: with --wait, Helm would first wait for pods that need this Job. */}}
{{- if or .Release.IsInstall (include "evermind.needsBootstrap" .) }}
{{- $name := printf "%s-bootstrap" (include "evermind.name" .) }}
{{- $command := list "cluster" "bootstrap" "--timeout=10m" (printf "--configmap=%s" (include "evermind.record" .)) }}
{{- range $flag, $value := dict "new-cluster" .Values.bootstrap.lostCluster "from" .Values.bootstrap.from "hold-off" .Values.bootstrap.holdOff "supersede" (join "," .Values.bootstrap.supersede) }}
{{- if $value }}
{{- $command = append $command (printf "--%s=%s" $flag $value) }}
{{- end }}
{{- end }}
{{- $nodes := include "evermind.nodes" . | fromJsonArray }}
{{- $urls := printf "https://%s:7600" (join ":7600,https://" $nodes) }}
{{- $pod := include "evermind.commandPod" (dict "root" . "apiToken" true "extras" true "url" $urls "commands" (list (concat $command $nodes))) }}
{{- $metadata := include "evermind.commandMetadata" (dict "root" . "component" "bootstrap") }}
apiVersion: batch/v1
kind: Job
metadata:
  # A Job is immutable and runs once, so another pod or another attempt needs another name.
  name: {{ $name }}-{{ print $metadata $pod .Release.Revision | sha256sum | trunc 6 }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "evermind.labels" . | nindent 4 }}
    app.kubernetes.io/component: bootstrap
spec:
  # Exit code 2 means that the command needs a decision from a person.
  podFailurePolicy:
    rules:
      - { action: FailJob, onExitCodes: { operator: In, values: [2] } }
  template:
    metadata: {{- $metadata | nindent 6 }}
    spec: {{- $pod | nindent 6 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "evermind.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ include "evermind.record" . }}]
    verbs: [get, create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "evermind.labels" . | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ include "evermind.serviceAccount" . | quote }}, namespace: {{ quote .Release.Namespace }} }
{{- end }}
