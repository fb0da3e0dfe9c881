package foretell.replica_bounds_test

import data.foretell.replica_bounds as rule

web(spec) := {"kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}

scaler(least) := {
	"kind": "HorizontalPodAutoscaler",
	"metadata": {"name": "web"},
	"spec": {"scaleTargetRef": {"kind": "Deployment", "name": "web"}, "minReplicas": least, "maxReplicas": 10},
}

make_input(objects) := {"environment": {"name": "production"}, "manifest": {"proposed": objects}}

test_one_replica_is_denied if {
	rule.deny == {"Deployment/web has 1 replicas, expected 2 to 30"} with input as make_input([web({"replicas": 1})])
}

test_a_missing_number_counts_as_one if {
	count(rule.deny) == 1 with input as make_input([web({})])
}

test_too_many_replicas_are_denied if {
	count(rule.deny) == 1 with input as make_input([web({"replicas": 31})])
}

test_two_replicas_pass if {
	count(rule.deny) == 0 with input as make_input([web({"replicas": 2})])
}

test_workloads_with_an_autoscaler_pass if {
	count(rule.deny) == 0 with input as make_input([web({}), scaler(3)])
	count(rule.deny) == 1 with input as make_input([web({}), scaler(1)])
}

test_one_replica_in_other_environments_passes if {
	count(rule.deny) == 0 with input as make_input([web({})]) with input.environment.name as "staging"
}
