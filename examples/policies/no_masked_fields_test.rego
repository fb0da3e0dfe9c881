package foretell.no_masked_fields_test

import data.foretell.no_masked_fields as rule

planned(after) := {"plan": {"proposed": {"resource_changes": [{
	"address": "aws_s3_bucket.a",
	"change": {"after": after},
}]}}}

test_a_partly_masked_field_is_denied if {
	count(rule.deny) == 1 with input as planned({"acl": "***-read"})
}

test_a_masked_password_passes if {
	count(rule.deny) == 0 with input as planned({"acl": "private", "password": "(sensitive value)"})
}
