// Package docs embeds the documents that the binary serves.
package docs

import _ "embed"

// OpenAPI is the OpenAPI 3.1 description of the HTTP API, in JSON.
//
//go:embed openapi.json
var OpenAPI []byte
