upstream shop {
{{- range ls "shop/servers" }}
  server {{ .Value }}; # {{ .Key }}
{{- end }}
}
