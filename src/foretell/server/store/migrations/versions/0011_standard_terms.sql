LOCK TABLE deployment_plan, deployment_plan_target_result;

-- An old worker that was disconnected during the migration doesn't check the schema again. It would
-- ignore the new keys, and report a plan without its diagnostics. Now its statements fail instead.
ALTER TABLE deployment_plan_target_result RENAME dispatch_context TO agent_context;
ALTER TABLE deployment_plan_target_result RENAME evidence TO agent_evidence;

-- Delete the documents that have the old keys. The API encodes a missing one from the plan's rows.
-- Quotes inside a JSON string are escaped, so the pattern only matches a key.
UPDATE deployment_plan SET document = NULL
WHERE position('"changeGroups":'::bytea IN document) = 0;
UPDATE deployment_plan SET brief_document = NULL
WHERE position('"changeGroups":'::bytea IN brief_document) = 0;
