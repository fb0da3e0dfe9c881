package foretell.limits_set_test

import data.foretell.limits_set as rule

deployment(container) := {
	"kind": "Deployment",
	"metadata": {"name": "web"},
	"spec": {"template": {"spec": {"containers": [container]}}},
}

make_input(object) := {"manifest": {"proposed": [object]}}

limited(memory) := {"name": "main", "resources": {"limits": {"memory": memory}}}

test_a_missing_limit_is_denied if {
	expected := {"Deployment/web: container main has no memory limit"}
	rule.deny == expected with input as make_input(deployment({"name": "main"}))
}

test_a_limit_passes if {
	count(rule.deny) == 0 with input as make_input(deployment(limited("512Mi")))
}

test_a_high_limit_is_denied if {
	count(rule.deny) == 1 with input as make_input(deployment(limited("9Gi")))
}

test_a_limit_can_be_a_number if {
	count(rule.deny) == 0 with input as make_input(deployment(limited(1048576)))
}

test_a_missing_request_is_a_warning if {
	count(rule.warn) == 1 with input as make_input(deployment(limited("1Gi")))
}
