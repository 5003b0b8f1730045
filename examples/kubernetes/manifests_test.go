// Package kubernetes_test checks the manifests in this folder, as far as that is possible without a cluster.
package kubernetes_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/json"
	"sigs.k8s.io/yaml"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// manifests holds every object in this folder.
type manifests struct {
	nodes                       appsv1.StatefulSet
	gateway                     appsv1.Deployment
	nodeService, gatewayService corev1.Service
	nodeBudget, gatewayBudget   policyv1.PodDisruptionBudget
	nodePolicy                  networkingv1.NetworkPolicy
}

func readManifests(t *testing.T) *manifests {
	t.Helper()
	m := new(manifests)
	missing := map[string]any{
		"apps/v1 StatefulSet redlock-node":                &m.nodes,
		"apps/v1 Deployment redlock-gateway":              &m.gateway,
		"v1 Service redlock-node":                         &m.nodeService,
		"v1 Service redlock-gateway":                      &m.gatewayService,
		"policy/v1 PodDisruptionBudget redlock-node":      &m.nodeBudget,
		"policy/v1 PodDisruptionBudget redlock-gateway":   &m.gatewayBudget,
		"networking.k8s.io/v1 NetworkPolicy redlock-node": &m.nodePolicy,
	}
	files, err := filepath.Glob("*.yaml")
	testkit.Must(t, err)
	for _, file := range files {
		text, err := os.ReadFile(file)
		testkit.Must(t, err)
		for document := range strings.SplitSeq(string(text), "\n---\n") {
			var header metav1.PartialObjectMetadata
			testkit.Must(t, yaml.Unmarshal([]byte(document), &header))
			id := header.APIVersion + " " + header.Kind + " " + header.Name
			if missing[id] == nil {
				t.Fatalf("%s: %s is unknown or defined twice", file, id)
			}
			if err := decodeStrictly(document, missing[id]); err != nil {
				t.Fatalf("%s: %s: %v", file, id, err)
			}
			delete(missing, id)
		}
	}
	for id := range missing {
		t.Fatalf("no file defines %s", id)
	}
	return m
}

// decodeStrictly rejects unknown, repeated and wrongly capitalized fields, and values of the wrong type.
func decodeStrictly(document string, object any) error {
	converted, err := yaml.YAMLToJSONStrict([]byte(document))
	if err != nil {
		return err
	}
	violations, err := json.UnmarshalStrict(converted, object)
	return errors.Join(append(violations, err)...)
}

func TestDecodeStrictly_RejectsInvalidFields(t *testing.T) {
	for document, valid := range map[string]bool{
		"args: ['yes']":      true,
		"args: [yes]":        false,
		"arguments: [a]":     false,
		"Args: [a]":          false,
		"args: []\nargs: []": false,
	} {
		if err := decodeStrictly(document, new(corev1.Container)); (err == nil) != valid {
			t.Errorf("%q: %v, want valid: %t", document, err, valid)
		}
	}
}

func TestSelectors_MatchTheirPods(t *testing.T) {
	m := readManifests(t)
	node, gateway := m.nodes.Spec.Template, m.gateway.Spec.Template
	plain := func(s corev1.Service) *metav1.LabelSelector {
		return &metav1.LabelSelector{MatchLabels: s.Spec.Selector}
	}
	for name, tc := range map[string]struct {
		selector *metav1.LabelSelector
		// servers is true if the selector is for the lock servers, and false if it is for the gateways.
		servers bool
	}{
		"StatefulSet":           {m.nodes.Spec.Selector, true},
		"servers' Service":      {plain(m.nodeService), true},
		"servers' budget":       {m.nodeBudget.Spec.Selector, true},
		"anti-affinity":         {node.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution[0].LabelSelector, true},
		"NetworkPolicy":         {&m.nodePolicy.Spec.PodSelector, true},
		"NetworkPolicy's peers": {m.nodePolicy.Spec.Ingress[0].From[0].PodSelector, false},
		"Deployment":            {m.gateway.Spec.Selector, false},
		"gateways' Service":     {plain(m.gatewayService), false},
		"gateways' budget":      {m.gatewayBudget.Spec.Selector, false},
		"gateways' spread":      {gateway.Spec.TopologySpreadConstraints[0].LabelSelector, false},
	} {
		selector, err := metav1.LabelSelectorAsSelector(tc.selector)
		testkit.Must(t, err)
		if selector.Matches(labels.Set(node.Labels)) != tc.servers || selector.Matches(labels.Set(gateway.Labels)) == tc.servers {
			t.Errorf("%s: %q selects the wrong pods", name, selector)
		}
	}
}

func TestDisruptionBudget_LeavesMajorityOfServers(t *testing.T) {
	m := readManifests(t)
	service := m.nodeService
	if service.Name != m.nodes.Spec.ServiceName || service.Spec.ClusterIP != corev1.ClusterIPNone || !service.Spec.PublishNotReadyAddresses {
		t.Errorf("want a headless Service that gives each server a name, also during its quarantine: %+v", service.Spec)
	}
	if servers, down := int(*m.nodes.Spec.Replicas), m.nodeBudget.Spec.MaxUnavailable.IntValue(); down < 1 || servers-down <= servers/2 {
		t.Errorf("%d of %d servers may be evicted at once", down, servers)
	}
}

// With Parallel, a rolling update can stop a second server while one is unready.
func TestRollingUpdate_WaitsForAllLockServers(t *testing.T) {
	if policy := readManifests(t).nodes.Spec.PodManagementPolicy; policy != appsv1.OrderedReadyPodManagement {
		t.Errorf("podManagementPolicy = %s, want OrderedReady", policy)
	}
}

// /readyz fails on all gateways in a quarantine, while holders still have to reach a gateway to renew.
func TestGatewayProbe_KeepsGatewaysInServiceDuringQuarantine(t *testing.T) {
	if path := readManifests(t).gateway.Spec.Template.Spec.Containers[0].ReadinessProbe.HTTPGet.Path; path != "/renewz" {
		t.Errorf("the readiness probe asks for %s, want /renewz", path)
	}
}

func TestGracePeriod_CoversGatewayDrain(t *testing.T) {
	pod := readManifests(t).gateway.Spec.Template.Spec
	drain, err := time.ParseDuration(flagValue(t, pod.Containers[0], "--drain"))
	testkit.Must(t, err)
	left := time.Duration(*pod.TerminationGracePeriodSeconds-pod.Containers[0].Lifecycle.PreStop.Sleep.Seconds) * time.Second
	if left <= drain {
		t.Errorf("the gateway is killed %v after SIGTERM, but drains for %v", left, drain)
	}
}

func TestPorts_MatchListenAddresses(t *testing.T) {
	m := readManifests(t)
	node, gateway := m.nodes.Spec.Template.Spec.Containers[0], m.gateway.Spec.Template.Spec.Containers[0]
	listen, http := flagValue(t, gateway, "--listen"), flagValue(t, gateway, "--http")
	const redisDefault = "0.0.0.0:6379"
	for _, tc := range []struct {
		container     corev1.Container
		port, address string
	}{
		{gateway, m.gatewayService.Spec.Ports[0].TargetPort.StrVal, listen},
		{gateway, gateway.LivenessProbe.HTTPGet.Port.StrVal, http},
		{gateway, gateway.ReadinessProbe.HTTPGet.Port.StrVal, http},
		{node, node.ReadinessProbe.TCPSocket.Port.StrVal, redisDefault},
		{node, m.nodePolicy.Spec.Ingress[0].Ports[0].Port.StrVal, redisDefault},
	} {
		if !slices.ContainsFunc(tc.container.Ports, func(p corev1.ContainerPort) bool {
			return p.Name == tc.port && fmt.Sprint("0.0.0.0:", p.ContainerPort) == tc.address
		}) {
			t.Errorf("%s has no port %q at %s", tc.container.Name, tc.port, tc.address)
		}
	}
}

func TestCronJob_HoldsLockForLongerThanCopiesMayWait(t *testing.T) {
	var job batchv1.CronJob
	text, err := os.ReadFile("../crontab/cronjob.yaml")
	testkit.Must(t, errors.Join(err, decodeStrictly(string(text), &job)))
	container := job.Spec.JobTemplate.Spec.Template.Spec.Containers[0]
	wait, err := time.ParseDuration(flagValue(t, container, "--outage-wait"))
	testkit.Must(t, err)
	hold, err := time.ParseDuration(flagValue(t, container, "--min-hold"))
	testkit.Must(t, err)
	if late := wait + time.Duration(*job.Spec.StartingDeadlineSeconds)*time.Second; hold <= late {
		t.Errorf("the lock is held for %v, but a copy may try after %v", hold, late)
	}
}

// flagValue returns the value of a container's argument --flag=value.
func flagValue(t *testing.T, container corev1.Container, flag string) string {
	t.Helper()
	for _, arg := range slices.Concat(container.Command, container.Args) {
		if value, ok := strings.CutPrefix(arg, flag+"="); ok {
			return value
		}
	}
	t.Fatalf("%s has no argument %s", container.Name, flag)
	return ""
}
