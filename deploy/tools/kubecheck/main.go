// Command kubecheck validates manifests on standard input against the API types of Kubernetes,
// cert-manager and the Prometheus operator. Like kubectl --validate=strict, it rejects unknown
// kinds, unknown and duplicate fields, values of the wrong type, and names and labels that the API
// server would reject. It needs no cluster.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"

	certmanager "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	monitoring "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/validation"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apimachinery/pkg/util/yaml"
)

func main() {
	if err := check(os.Stdin); err != nil {
		fmt.Fprintln(os.Stderr, "kubecheck:", err)
		os.Exit(1)
	}
}

func check(manifests io.Reader) error {
	scheme := runtime.NewScheme()
	kinds := runtime.NewSchemeBuilder(core.AddToScheme, apps.AddToScheme, policy.AddToScheme, certmanager.AddToScheme, monitoring.AddToScheme)
	if err := kinds.AddToScheme(scheme); err != nil {
		return err
	}
	decoder := serializer.NewCodecFactory(scheme, serializer.EnableStrict).UniversalDeserializer()
	documents := yaml.NewYAMLReader(bufio.NewReader(manifests))
	for n := 1; ; n++ {
		document, err := documents.Read()
		if errors.Is(err, io.EOF) && n > 1 {
			return nil
		} else if err != nil {
			return fmt.Errorf("document %d: %w", n, err)
		}
		object, _, err := decoder.Decode(document, nil, nil)
		if err == nil {
			err = validation.ValidateObjectMetaAccessor(object.(meta.Object), true, validation.NameIsDNS1035Label, field.NewPath("metadata")).ToAggregate()
		}
		if err != nil {
			return fmt.Errorf("document %d: %w", n, err)
		}
	}
}
