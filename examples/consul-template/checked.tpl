upstream shop {
{{- range file (print (env "KEYS") "/servers.json") | parseJSON }}
  server {{ . }};
{{- end }}
}
