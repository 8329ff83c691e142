{{/*
Fails an upgrade that would stop a site or remove a safeguard. It reads the running release with lookup, which finds
nothing in `helm template`. The confirmation names one revision, so that --reuse-values does not carry it forward.
A forbidden lookup is fatal, so an ordinary upgrade gets only the objects that Helm itself has to get.
*/}}
{{- define "holdfast.checkUpgrade" -}}
{{- if and .Release.IsUpgrade (ne (int .Values.confirmRevision) (int .Release.Revision)) -}}
{{- $hazards := "" -}}
{{- $name := include "holdfast.name" . -}}
{{- with (lookup "apps/v1" "StatefulSet" $.Release.Namespace $name) -}}
{{- $hazards = include "holdfast.upgradeHazards" (dict "Values" $.Values "Release" $.Release "running" .) -}}
{{- else -}}
{{- range (lookup "apps/v1" "StatefulSet" $.Release.Namespace "").items -}}
{{- if and (eq (dig "annotations" "meta.helm.sh/release-name" "" .metadata) $.Release.Name) (eq (dig "labels" "app.kubernetes.io/name" "" .metadata) "holdfast") -}}
{{- $hazards = printf "the site is now %s, which would delete the pods of %s; " $.Values.site .metadata.name -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- if $hazards -}}
{{- fail (printf "%scheck the pods and pass all of the release's values, or confirm with --set confirmRevision=%d" $hazards (int .Release.Revision)) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The settings file of the running release, as JSON. */}}
{{- define "holdfast.runningSettings" -}}
{{- $name := include "holdfast.name" . -}}
{{- dig "data" "holdfast.json" "" (lookup "v1" "ConfigMap" $.Release.Namespace $name) -}}
{{- end -}}

{{/*
Fails if the pods would refuse to start because a port is open, or if an upgrade would lock the clients of an open
release out although its values do not ask for that. confirmRevision does not skip this.
*/}}
{{- define "holdfast.checkAuthentication" -}}
{{- if not (include "holdfast.insecure" .) -}}
{{- $unchosen := and .Release.IsUpgrade (kindIs "invalid" .Values.settings.acl) (not (include "holdfast.mtls" .)) -}}
{{- $choose := "set settings.acl=true and give the clients tokens, or set insecure=true to run without authentication" -}}
{{- if eq .Values.tls.mode "none" -}}
{{- fail "with tls.mode=none, every pod could join the cluster and copy its data; choose another tls.mode, or set insecure=true" -}}
{{- else if and (eq (get .Values.settings "acl-default") "allow") (not (include "holdfast.mtls" .)) -}}
{{- fail "with settings.acl-default=allow, every pod could read and write all keys; remove it, or set insecure=true" -}}
{{- else if not (include "holdfast.authenticates" .) -}}
{{- fail (printf "without ACLs, every pod can read and write all keys; %s" $choose) -}}
{{- else if $unchosen -}}
{{- if eq (get (include "holdfast.runningSettings" . | fromJson) "acl-default") "allow" -}}
{{- fail (printf "the release allows requests without a token; %s" $choose) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Describes what the new values would do to the running StatefulSet. Each hazard ends with a semicolon. */}}
{{- define "holdfast.upgradeHazards" -}}
{{- $name := .running.metadata.name -}}
{{- $args := (index .running.spec.template.spec.containers 0).args -}}
{{- $role := ternary "voter" (ternary "edge" "learner" (has "--role=edge" $args)) (has "--home" $args) -}}
{{- if ne $role .Values.role -}}
{{- printf "the role would change from %s to %s; " $role .Values.role -}}
{{- end -}}
{{- $tls := ternary "auto" (ternary "cert-manager" "none" (has "--tls=files" $args)) (has "--tls=auto" $args) -}}
{{- if and (ne $tls "none") (ne $tls .Values.tls.mode) -}}
{{- printf "tls.mode would change from %s to %s; " $tls .Values.tls.mode -}}
{{- end -}}
{{- if and (eq $tls "none") (ne .Values.tls.mode "none") (not (include "holdfast.insecure" .)) -}}
{{- print "the pods need insecure=true until holdfast operator tls shows that TLS is required; " -}}
{{- end -}}
{{- $settings := include "holdfast.runningSettings" . | fromJson -}}
{{- $_ := set $settings "require-tls" (has "--require-tls" $args) -}}
{{- range list "allow-clients" "allow-nodes" "audit-log" "client-ca" "require-tls" -}}
{{- if and (get $settings .) (not (hasKey $.Values.settings .)) -}}
{{- printf "settings.%s would be removed; " . -}}
{{- end -}}
{{- end -}}
{{- /* If no voter is ready, there is no quorum to lose, and the upgrade may be the repair. */ -}}
{{- $readyPods := int (dig "status" "readyReplicas" 0 .running) -}}
{{- if and (eq $role "voter") $readyPods (lt (min $readyPods .Values.replicas) (int .running.spec.replicas)) -}}
{{- range $i := until (int .running.spec.replicas) -}}
{{- $pod := printf "%s-%d" $name $i -}}
{{- $ready := false -}}
{{- range dig "status" "conditions" list (lookup "v1" "Pod" $.Release.Namespace $pod) -}}
{{- $ready = or $ready (and (eq .type "Ready") (eq .status "True")) -}}
{{- end -}}
{{- if and (lt $i (int $.Values.replicas)) (not $ready) -}}
{{- printf "the voter %s is not ready, so restarting another one could stop the cluster; " $pod -}}
{{- else if and (ge $i (int $.Values.replicas)) $ready -}}
{{- printf "the voter %s would be deleted before holdfast operator remove-peer has removed it; " $pod -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
