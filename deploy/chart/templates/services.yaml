{{- $name := .Release.Name }}
{{- $ports := (include "callboard.ports" . | fromYaml).ports -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
spec:
  clusterIP: None
  # A node becomes ready only after it has found the others.
  publishNotReadyAddresses: true
  selector: { app: {{ $name }} }
  ports:
    - { name: cluster, port: 7626 }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
spec:
  selector: { app: {{ $name }} }
  ports:
    {{- range $ports }}
    - { name: {{ .name }}, port: {{ .port }} }
    {{- end }}
{{- if .Values.external.enabled }}
{{- $external := .Values.external }}
{{- range $index := until (int (add1 .Values.replicas)) }}
{{- $target := eq $index 0 | ternary $name (printf "%s-%d" $name (sub $index 1)) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $target }}-external
  {{- with $external.annotations }}
  annotations:
    {{- range $key, $value := . }}
    {{ $key }}: {{ $value | replace "{host}" (include "callboard.externalHost" (dict "external" $external "name" $target)) | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ $external.type }}
  {{- if and $external.sourceRanges (eq $external.type "LoadBalancer") }}
  loadBalancerSourceRanges: {{ toJson $external.sourceRanges }}
  {{- else if $external.sourceRanges }}
  {{- fail "external.sourceRanges needs external.type LoadBalancer" }}
  {{- end }}
  {{- if eq $index 0 }}
  selector: { app: {{ $name }} }
  {{- else }}
  # A node can lead some partitions while it catches up on others.
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: {{ $target }} }
  {{- end }}
  ports:
    {{- range $offset, $port := $ports }}
    - name: {{ .name }}
      port: {{ .port }}
      targetPort: {{ eq .name "kafka" | ternary 19092 .port }}
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.firstNodePort (mul 10 $index) $offset }}
      {{- end }}
    {{- end }}
{{- end }}
{{- end }}
