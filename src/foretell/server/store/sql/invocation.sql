-- Invocations: rows of deployment_plan_target_result. An invocation shares its row with its first
-- result, and its further results refer to that row by `invocation_id`. Where statements join the
-- two, `anchor` is the invocation's row, and `part` is the row of any of its results.
--
-- `position` orders an invocation's results, and `place` a target's invocations. `current` is NULL
-- until a row has a result. `@NAME` and `-- name:` are explained in ../session.py.
--
-- Invocations commit asynchronously. A database crash can lose their last writes, together with the
-- jobs. The agent is then called with an earlier state, which its contract allows. The commit that
-- completes the plan is synchronous, and flushes all earlier ones.

-- columns: invocation_columns
anchor.id, anchor.plan_id, anchor.target_id,
COALESCE(
    anchor.agent_context,
    (SELECT agent_context FROM deployment_plan_target_result WHERE id = anchor.parent_id)
) AS context,
anchor.timeout_after, anchor.status, anchor.agent_state, anchor.message, anchor.started_at,
anchor.attempts, anchor.failures,
plan.status AS plan_status, plan.reason AS plan_reason, plan.deadline_at,
EXISTS (SELECT FROM policy WHERE policy.workspace_id = plan.workspace_id) AS has_policies

-- columns: kind_columns
part.kind, part.current, part.proposed, part.has_changes, part.content_hash, part.plan_key_id,
part.diff, part.additions, part.deletions, part.resources, part.resource_texts, part.suppressed,
part.policy_sides, part.fields, part.findings, part.approval

-- columns: settled_columns
plan_id, agent_type,
(SELECT environment_name || '/' || resource_name FROM deployment_plan_target WHERE id = target_id)
    AS target

-- name: copy_targets
COPY deployment_plan_target (
    id, plan_id, environment_id, resource_id, environment_name, resource_name,
    resource_identifier, change, deployment, is_base_config
) FROM STDIN

-- name: insert_later_target
INSERT INTO deployment_plan_target (
    id, plan_id, environment_id, resource_id, environment_name, resource_name,
    resource_identifier, change, parent_id, cluster, deployment, is_base_config, is_first_round
) VALUES (
    %(id)s, %(plan_id)s, %(environment_id)s, %(resource_id)s, %(environment_name)s,
    %(resource_name)s, %(resource_identifier)s, %(change)s, %(parent_id)s, %(cluster)s,
    %(deployment)s, %(is_base_config)s, FALSE
)

-- name: mark_replaced
UPDATE deployment_plan_target SET is_replaced = TRUE WHERE id = ANY(%(ids)s::uuid[])

-- name: copy_invocations
COPY deployment_plan_target_result (
    id, invocation_id, target_id, plan_id, place, agent_id, agent_name, agent_type,
    agent_context, timeout_after, status, reason, message, completed_at
) FROM STDIN

-- Commits at once outside a transaction, so that an attempt counts even if it fails.
-- name: start_attempt autocommit
UPDATE deployment_plan_target_result AS anchor
SET started_at = COALESCE(anchor.started_at, %(at)s), attempts = anchor.attempts + 1
FROM deployment_plan AS plan
WHERE anchor.id = %(invocation_id)s
    AND anchor.status = 'computing'
    AND plan.id = anchor.plan_id
RETURNING @invocation_columns, set_config('synchronous_commit', 'off', TRUE)

-- The id can be that of the invocation or of one of its results.
-- name: invocation_with_results
SELECT @invocation_columns, @kind_columns, anchor.agent_evidence
FROM deployment_plan_target_result AS anchor
JOIN deployment_plan AS plan ON plan.id = anchor.plan_id
JOIN deployment_plan_target_result AS part
    ON part.id = anchor.id OR (part.invocation_id = anchor.id AND part.position > 0)
WHERE anchor.plan_id = %(plan_id)s
    AND anchor.id = (
        SELECT invocation_id FROM deployment_plan_target_result WHERE id = %(id)s
    )
    AND anchor.current IS NOT NULL
ORDER BY part.position

-- name: invocation_results
SELECT @kind_columns
FROM deployment_plan_target_result AS part
WHERE (id = %(invocation_id)s OR (invocation_id = %(invocation_id)s AND position > 0))
    AND part.current IS NOT NULL
ORDER BY position

-- name: agent_context
SELECT agent_context FROM deployment_plan_target_result WHERE id = %(invocation_id)s

-- name: save_pending
UPDATE deployment_plan_target_result
SET agent_state = %(state)s, message = %(message)s, failures = 0
WHERE id = %(invocation_id)s AND status = 'computing'
RETURNING set_config('synchronous_commit', 'off', TRUE)

-- name: save_message
UPDATE deployment_plan_target_result
SET message = %(message)s, failures = failures + 1
WHERE id = %(invocation_id)s AND status = 'computing'
RETURNING set_config('synchronous_commit', 'off', TRUE)

-- name: save_done
UPDATE deployment_plan_target_result
SET status = %(status)s, completed_at = %(at)s,
    reason = %(reason)s, message = %(message)s, agent_evidence = %(evidence)s, agent_state = NULL, kind = %(kind)s,
    has_changes = %(has_changes)s, content_hash = %(content_hash)s,
    plan_key_id = %(plan_key_id)s, current = %(current)s, proposed = %(proposed)s,
    diff = %(diff)s, additions = %(additions)s, deletions = %(deletions)s,
    suppressed = %(suppressed)s, resources = %(resources)s, resource_texts = %(resource_texts)s,
    policy_sides = %(policy_sides)s, fields = %(fields)s, findings = %(findings)s,
    approval = %(approval)s
WHERE id = %(invocation_id)s AND status = 'computing'
RETURNING @settled_columns, pg_notify('foretell_plan', plan_id::text)::text,
    set_config('synchronous_commit', 'off', TRUE)

-- name: save_done_kinds
WITH anchor AS (
    UPDATE deployment_plan_target_result
    SET status = %(status)s, completed_at = %(at)s,
        reason = %(reason)s, message = %(message)s, agent_evidence = %(evidence)s, agent_state = NULL, kind = %(kind)s,
        has_changes = %(has_changes)s, content_hash = %(content_hash)s,
        plan_key_id = %(plan_key_id)s, current = %(current)s, proposed = %(proposed)s,
        diff = %(diff)s, additions = %(additions)s, deletions = %(deletions)s,
        suppressed = %(suppressed)s, resources = %(resources)s,
        resource_texts = %(resource_texts)s, policy_sides = %(policy_sides)s, fields = %(fields)s,
        findings = %(findings)s,
        approval = %(approval)s
    WHERE id = %(invocation_id)s AND status = 'computing'
    RETURNING id, target_id, plan_id, place, agent_type
),
more AS (
    INSERT INTO deployment_plan_target_result (
        invocation_id, target_id, plan_id, place, position, status, completed_at,
        kind, has_changes, content_hash, plan_key_id, current, proposed, diff, additions,
        deletions, suppressed, resources, resource_texts, policy_sides, fields, findings, approval
    )
    SELECT anchor.id, anchor.target_id, anchor.plan_id, anchor.place, part.position, 'completed',
        %(at)s, part.kind, part.has_changes, part.content_hash, part.plan_key_id,
        part.current, part.proposed, part.diff, part.additions, part.deletions, part.suppressed,
        part.resources, part.resource_texts, part.policy_sides, part.fields, part.findings, part.approval
    FROM anchor, unnest(
        %(other_kind)s::text[], %(other_has_changes)s::boolean[], %(other_content_hash)s::text[],
        %(other_plan_key_id)s::text[], %(other_current)s::text[], %(other_proposed)s::text[], %(other_diff)s::text[],
        %(other_additions)s::bigint[], %(other_deletions)s::bigint[], %(other_suppressed)s::bigint[],
        %(other_resources)s::json[], %(other_resource_texts)s::json[],
        %(other_policy_sides)s::json[], %(other_fields)s::json[], %(other_findings)s::json[],
        %(other_approval)s::text[]
    ) WITH ORDINALITY AS part (
        kind, has_changes, content_hash, plan_key_id, current, proposed, diff, additions,
        deletions, suppressed, resources, resource_texts, policy_sides, fields, findings, approval, position
    )
)
SELECT @settled_columns, pg_notify('foretell_plan', plan_id::text)::text,
    set_config('synchronous_commit', 'off', TRUE)
FROM anchor

-- Another agent of the same target may have inserted a part's target. The order avoids a deadlock.
-- name: insert_applications
WITH part AS (
    SELECT * FROM unnest(
        %(invocation_ids)s::uuid[], %(target_ids)s::uuid[], %(resource_ids)s::uuid[],
        %(names)s::text[], %(identifiers)s::text[], %(clusters)s::text[],
        %(environment_ids)s::uuid[], %(environment_names)s::text[]
    ) AS part (
        invocation_id, target_id, resource_id, name, identifier, cluster, environment_id,
        environment_name
    )
),
targets AS (
    INSERT INTO deployment_plan_target (
        id, plan_id, environment_id, resource_id, environment_name, resource_name,
        resource_identifier, change, parent_id, cluster, deployment, is_base_config
    )
    SELECT part.target_id, parent.plan_id, COALESCE(part.environment_id, parent.environment_id),
        part.resource_id, COALESCE(part.environment_name, parent.environment_name), part.name,
        part.identifier, parent.change, parent.id, part.cluster, parent.deployment, parent.is_base_config
    FROM part, deployment_plan_target AS parent
    WHERE parent.id = %(target_id)s
    ORDER BY part.target_id
    ON CONFLICT (id) DO NOTHING
)
INSERT INTO deployment_plan_target_result (
    id, invocation_id, target_id, plan_id, place, agent_id, agent_name, agent_type, timeout_after,
    started_at, parent_id
)
SELECT part.invocation_id, part.invocation_id, part.target_id, parent.plan_id, parent.place,
    parent.agent_id, parent.agent_name, parent.agent_type, parent.timeout_after, parent.started_at,
    parent.id
FROM part, deployment_plan_target_result AS parent
WHERE parent.id = %(invocation_id)s

-- name: save_final_status
UPDATE deployment_plan_target_result
SET status = %(status)s, reason = %(reason)s, message = %(message)s, completed_at = %(at)s,
    agent_evidence = %(evidence)s, agent_state = NULL
WHERE id = %(invocation_id)s AND status = 'computing'
RETURNING @settled_columns, pg_notify('foretell_plan', plan_id::text)::text,
    set_config('synchronous_commit', 'off', TRUE)

-- name: amend_findings
UPDATE deployment_plan_target_result SET findings = %(findings)s WHERE id = %(id)s

-- name: delete_verdicts
DELETE FROM deployment_plan_target_result_validation WHERE result_id = %(invocation_id)s

-- name: insert_verdicts
INSERT INTO deployment_plan_target_result_validation (
    result_id, position, policy, rule, status, body, created_at
)
SELECT %(invocation_id)s, part.position, part.policy, part.rule, part.status, part.body, %(at)s
FROM unnest(
    %(policies)s::text[], %(rules)s::text[], %(statuses)s::text[], %(bodies)s::json[]
) WITH ORDINALITY AS part (policy, rule, status, body, position)

-- name: first_unsettled_invocation
SELECT id FROM deployment_plan_target_result
WHERE plan_id = %(plan_id)s AND status = 'computing'
LIMIT 1

-- name: unsettled_invocations
SELECT count(*) FROM deployment_plan_target_result
WHERE plan_id = %(plan_id)s AND status = 'computing'

-- name: unsettled_invocation_ids
SELECT id FROM deployment_plan_target_result WHERE status = 'computing'

-- name: targets
SELECT target.id AS target_id, target.environment_id, target.environment_name, target.resource_id,
    target.resource_name, target.resource_identifier, target.change, target.parent_id,
    target.cluster, target.deployment, target.is_base_config, target.is_first_round,
    target.is_replaced,
    part.invocation_id, part.agent_id, part.agent_name, part.agent_type, part.status, part.reason,
    part.message, part.agent_evidence, part.current IS NOT NULL AS has_results,
    date_part('epoch', part.completed_at - part.started_at) AS seconds,
    part.id, part.kind, part.has_changes, part.content_hash, part.plan_key_id, part.diff,
    part.additions, part.deletions, part.resources, part.suppressed, part.fields, part.findings, part.approval,
    CASE WHEN part.position = 0 THEN (
        SELECT json_agg(verdict.body ORDER BY verdict.position)
        FROM deployment_plan_target_result_validation AS verdict
        WHERE verdict.result_id = part.id
    ) END AS verdicts
FROM deployment_plan_target AS target
LEFT JOIN deployment_plan_target_result AS part ON part.target_id = target.id
WHERE target.plan_id = %(plan_id)s
ORDER BY target.environment_name, target.resource_name, target.resource_identifier, target.id,
    part.place, part.invocation_id, part.position

-- name: result
SELECT anchor.status, @kind_columns
FROM deployment_plan_target_result AS part
JOIN deployment_plan_target_result AS anchor ON anchor.id = part.invocation_id
WHERE part.id = %(result_id)s AND part.plan_id = %(plan_id)s AND part.current IS NOT NULL

-- name: unsettled_invocation_jobs
SELECT id, (SELECT workspace_id FROM deployment_plan WHERE id = %(plan_id)s)
FROM deployment_plan_target_result
WHERE plan_id = %(plan_id)s AND status = 'computing'
ORDER BY id

-- Match jobs by payload, because a running job has released its deduplication key.
-- EXCEPT is never planned as a nested loop. NOT EXISTS is, if the statistics say that the queue is
-- empty, and then takes minutes for 50,000 jobs.
-- name: stalled_jobs
WITH expected (step, id) AS (
    SELECT 'invoke', id::text FROM deployment_plan_target_result WHERE status = 'computing'
    UNION ALL
    SELECT CASE
        WHEN fanned_out_at IS NULL THEN 'fan_out' WHEN is_concluding THEN 'conclude' ELSE 'settle'
    END, plan.id::text
    FROM deployment_plan AS plan
    WHERE plan.status = 'computing'
        AND NOT EXISTS (
            SELECT FROM deployment_plan_target_result AS result
            WHERE result.plan_id = plan.id AND result.status = 'computing'
        )
    UNION ALL
    SELECT DISTINCT 'pull_request', subject FROM github_delivery WHERE event IS NOT NULL
    UNION ALL
    SELECT DISTINCT 'refresh', workspace_id::text FROM changed_deployment
)
SELECT step, id FROM expected
EXCEPT
SELECT entrypoint, convert_from(payload, 'UTF8') FROM pgqueuer WHERE status IN ('queued', 'picked')
ORDER BY step, id
