package foretell.allowed_registries_test

import data.foretell.allowed_registries as rule

deployment(container) := {
	"kind": "Deployment",
	"metadata": {"name": "web"},
	"spec": {"template": {"spec": {"containers": [container]}}},
}

make_input(object) := {"manifest": {"proposed": [object]}}

test_an_allowed_registry_passes if {
	object := deployment({"image": "registry.example/web:1"})
	count(rule.deny) == 0 with input as make_input(object)
}

test_another_registry_is_denied if {
	object := deployment({"image": "docker.io/library/nginx:1"})
	count(rule.deny) == 1 with input as make_input(object)
}

test_a_registry_with_the_same_prefix_is_denied if {
	object := deployment({"image": "registry.example.evil.test/web:1"})
	count(rule.deny) == 1 with input as make_input(object)
}

test_images_of_cron_jobs_are_checked if {
	pod := {"spec": {"initContainers": [{"image": "nginx"}]}}
	job := {"kind": "CronJob", "metadata": {"name": "nightly"}, "spec": {"jobTemplate": {"spec": {"template": pod}}}}
	rule.deny == {"CronJob/nightly: image nginx is from no allowed registry"} with input as make_input(job)
}
