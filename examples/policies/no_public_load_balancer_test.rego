package foretell.no_public_load_balancer_test

import data.foretell.no_public_load_balancer as rule

service(annotations) := {
	"kind": "Service",
	"metadata": {"name": "web", "annotations": annotations},
	"spec": {"type": "LoadBalancer"},
}

make_input(object) := {"resource": {"metadata": {}}, "manifest": {"proposed": [object]}}

test_a_public_load_balancer_is_denied if {
	count(rule.deny) == 1 with input as make_input(service({}))
}

test_an_internal_load_balancer_passes if {
	annotations := {"networking.gke.io/load-balancer-type": "Internal"}
	count(rule.deny) == 0 with input as make_input(service(annotations))
}

test_a_resource_can_allow_public_load_balancers if {
	count(rule.deny) == 0 with input as make_input(service({})) with input.resource.metadata.public as "allowed"
}
