package foretell.no_wildcard_iam_test

import data.foretell.no_wildcard_iam as rule

make_input(statement) := {"plan": {"proposed": {"resource_changes": [{
	"address": "aws_iam_policy.a",
	"change": {"actions": ["create"], "after": {"policy": json.marshal({"Statement": statement})}},
}]}}}

test_every_action_is_denied if {
	statement := [{"Effect": "Allow", "Action": "*", "Resource": "*"}]
	rule.deny == {"aws_iam_policy.a allows *"} with input as make_input(statement)
}

test_every_action_of_a_service_is_denied if {
	statement := {"Effect": "Allow", "Action": ["s3:GetObject", "s3:*"]}
	rule.deny == {"aws_iam_policy.a allows s3:*"} with input as make_input(statement)
}

test_a_deny_statement_passes if {
	count(rule.deny) == 0 with input as make_input({"Effect": "Deny", "Action": "*"})
}

test_named_actions_pass if {
	count(rule.deny) == 0 with input as make_input({"Effect": "Allow", "Action": "s3:GetObject"})
}

test_a_plan_that_is_not_json_is_denied if {
	count(rule.deny) == 1 with input as {"plan": {"proposed": "text"}}
}
