{{- /*
Kubernetes' rolling update can cost the majority: it deletes a ready pod while another is down, or,
with MaxUnavailableStatefulSet, every pod that is not ready. So this Job replaces the pods.

It runs after an install too, because Helm's --wait skips a StatefulSet with OnDelete. Helm's
--timeout fails the release, and the next hook replaces the Job.
*/}}
{{- $set := include "evermind.name" . }}
{{- $name := printf "%s-rollout" $set }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "evermind.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    # Before the hooks that need a running cluster.
    helm.sh/hook-weight: "-2"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # Argo CD has no timeout, and would wait for ever after a bad revision.
  activeDeadlineSeconds: 3600
  template:
    metadata: {{- include "evermind.commandMetadata" (dict "root" . "component" "rollout") | nindent 6 }}
    spec: {{- include "evermind.commandPod" (dict "root" . "apiToken" true "commands" (list (list "cluster" "rollout" $set))) | nindent 6 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "evermind.labels" . | nindent 4 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ $set }}]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods]
    resourceNames:
      {{- range until (int .Values.replicas) }}
      - {{ $set }}-{{ . }}
      {{- end }}
    verbs: [get, delete]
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
