package foretell.required_labels_test

import data.foretell.required_labels as rule

make_input(metadata) := {"manifest": {"proposed": [{"kind": "Service", "metadata": metadata}]}}

test_missing_labels_are_denied if {
	count(rule.deny) == 2 with input as make_input({"name": "web"})
}

test_an_empty_label_is_denied if {
	metadata := {"name": "web", "labels": {"team": "", "app.kubernetes.io/name": "web"}}
	rule.deny == {"Service/web has no label team"} with input as make_input(metadata)
}

test_an_object_with_all_labels_passes if {
	metadata := {"name": "web", "labels": {"team": "a", "app.kubernetes.io/name": "web"}}
	count(rule.deny) == 0 with input as make_input(metadata)
}
