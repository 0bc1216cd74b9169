{{/* The client ports. The position in this list is the offset of a NodePort. */}}
{{- define "callboard.ports" -}}
ports:
  - { name: native, port: 7625 }
  - { name: kafka, port: 9092 }
  - { name: mqtt, port: 1883 }
  - { name: amqp, port: 5672 }
  - { name: rocketmq, port: 9876 }
  - { name: rocketmq-grpc, port: 8081 }
  - { name: admin, port: 7680 }
{{- range list "native.wsPort" "mqtt.wsPort" "amqp.managementPort" }}
{{- $path := splitList "." . }}
{{- $port := int (get $.Values.settings . | default (dig (first $path) (last $path) 0 $.Values.settings)) }}
{{- if $port }}
  - { name: {{ trimSuffix "Port" . | replace "." "-" | replace "management" "api" }}, port: {{ $port }} }
{{- end }}
{{- end }}
{{- end }}

{{/* The host name under which outside clients reach `name`, which is the release or a pod. */}}
{{- define "callboard.externalHost" -}}
{{- if eq .external.type "NodePort" -}}
{{ required "external.host is required with external.type NodePort" .external.host }}
{{- else -}}
{{ .name }}.{{ required "external.domain is required with external.type LoadBalancer" .external.domain }}
{{- end }}
{{- end }}

{{/* Turns nested or dotted settings into environment variables: topics.retentionMs is CALLBOARD_TOPICS_RETENTION_MS. */}}
{{- define "callboard.settings" -}}
{{- range $name, $value := .settings }}
{{- $key := print $.prefix $name }}
{{- if kindIs "map" $value }}
{{- include "callboard.settings" (dict "prefix" (print $key ".") "settings" $value) }}
{{- else if regexMatch "^(data|node|host|auth\\.enabled|tls\\.(cert|key)|cluster\\.(join|advertised|token|tls.*)|(native|kafka|mqtt|amqp|rocketmq|admin|cluster)\\.(host|port|grpcPort|outside.*))$" $key }}
{{- fail (printf "settings.%s is set by the chart and cannot be changed" $key) }}
{{- else if regexMatch "\\.(tls|wss|quic)Port$" $key }}
{{- fail (printf "settings.%s is not supported: tls.enabled turns on TLS for the usual ports, and the Services carry no UDP" $key) }}
{{- else if not (kindIs "invalid" $value) }}
{{- $text := kindIs "string" $value | ternary $value (toJson $value) }}
{{- if and (kindIs "slice" $value) (not (contains "{" $text)) }}
{{- $text = join "," $value }}
{{- end }}
- { name: CALLBOARD_{{ regexReplaceAll "([a-z0-9])([A-Z])" $key "${1}_${2}" | replace "." "_" | upper }}, value: {{ quote $text }} }
{{- end }}
{{- end }}
{{- end }}

{{/* The MiB of a size such as 512Mi or 2GiB, and 0 for any other form. */}}
{{- define "callboard.mib" -}}
{{- $size := toString . }}
{{- if regexMatch "^[0-9]+[MG]iB?$" $size }}{{ mul (regexFind "^[0-9]+" $size) (contains "G" $size | ternary 1024 1) }}{{ else }}0{{ end }}
{{- end }}
