// Package manifest checks the Kubernetes manifest of examples/websocket without a cluster.
package manifest

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
)

func read(t *testing.T) string {
	text, err := os.ReadFile("../../../../examples/websocket/deploy/kubernetes.yaml")
	require.NoError(t, err)
	return string(text)
}

// decode rejects unknown kinds, unknown or repeated fields, and values of the wrong type.
func decode(text string) (objects []runtime.Object, err error) {
	scheme := runtime.NewScheme()
	groups := runtime.NewSchemeBuilder(apps.AddToScheme, batch.AddToScheme, core.AddToScheme)
	if err := groups.AddToScheme(scheme); err != nil {
		return nil, err
	}
	decoder := serializer.NewCodecFactory(scheme, serializer.EnableStrict).UniversalDeserializer()
	for document := range strings.SplitSeq(text, "\n---\n") {
		object, _, err := decoder.Decode([]byte(document), nil, nil)
		if err != nil {
			return nil, err
		}
		objects = append(objects, object)
	}
	return objects, nil
}

func TestKubernetes_Manifest(t *testing.T) {
	objects, err := decode(read(t))
	require.NoError(t, err)
	require.Len(t, objects, 4)
	claim, deployment := objects[0].(*core.PersistentVolumeClaim), objects[1].(*apps.Deployment).Spec
	service, job := objects[2].(*core.Service).Spec, objects[3].(*batch.CronJob).Spec.JobTemplate.Spec
	pod := deployment.Template.Spec
	server := pod.Containers[0]

	assert.EqualValues(t, 1, *deployment.Replicas)
	assert.Equal(t, apps.RecreateDeploymentStrategyType, deployment.Strategy.Type)
	assert.Equal(t, deployment.Template.Labels, deployment.Selector.MatchLabels)
	assert.Equal(t, deployment.Template.Labels, service.Selector)
	assert.Equal(t, claim.Name, pod.Volumes[0].PersistentVolumeClaim.ClaimName)

	ports := map[string]int{}
	for _, p := range server.Ports {
		ports[p.Name] = int(p.ContainerPort)
	}
	require.Len(t, service.Ports, 1)
	assert.Equal(t, 8080, ports[service.Ports[0].TargetPort.StrVal])
	for probe, path := range map[*core.Probe]string{
		server.StartupProbe: "/livez", server.ReadinessProbe: "/readyz", server.LivenessProbe: "/livez",
	} {
		assert.Equal(t, path, probe.HTTPGet.Path)
		assert.Equal(t, 8081, ports[probe.HTTPGet.Port.StrVal])
	}
	startup := server.StartupProbe.PeriodSeconds * server.StartupProbe.FailureThreshold
	assert.GreaterOrEqual(t, startup, int32(30*60), "a restore needs time")
	assert.Greater(t, *deployment.ProgressDeadlineSeconds, startup)

	for _, pod := range []core.PodSpec{pod, job.Template.Spec} {
		assert.Equal(t, server.EnvFrom, pod.Containers[0].EnvFrom)
		for _, m := range pod.Containers[0].VolumeMounts {
			i := slices.IndexFunc(pod.Volumes, func(v core.Volume) bool { return v.Name == m.Name })
			require.NotEqual(t, -1, i, "there is no volume %s", m.Name)
			if keys := pod.Volumes[i].Secret; keys != nil {
				assert.EqualValues(t, 0o440, *keys.DefaultMode)
				assert.NotNil(t, pod.SecurityContext.FSGroup, "only the group can read the keys")
			}
		}
	}
}

func TestKubernetes_Mistakes(t *testing.T) {
	for right, wrong := range map[string]string{
		"startupProbe:": "startupprobe:",
		"replicas: 1":   "replicas: 1\n  replicas: 2",
		"10Gi":          "10GB",
		"batch/v1":      "batch/v2",
	} {
		_, err := decode(strings.Replace(read(t), right, wrong, 1))
		assert.Error(t, err, wrong)
	}
}
