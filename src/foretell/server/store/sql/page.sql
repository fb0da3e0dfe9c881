-- Browser sessions, reviewed change groups and lists of plans.

-- The stored plans and the expired ones, as one table.
-- columns: listed_plans
(
    SELECT id, workspace_id, deployment_id, request, created_at, expires_at, status, supersedes_key,
        deadline_at, reason, fanned_out_at, completed_at, message, override_count, headline, shown_as
    FROM deployment_plan
    UNION ALL
    SELECT *, expires_at, NULL, NULL, NULL, '', 0, NULL, NULL FROM expired_plan
) AS listed

-- name: insert_session
WITH expired AS (DELETE FROM browser_session WHERE expires_at < now())
INSERT INTO browser_session (digest, token_id, identity, expires_at, is_code)
VALUES (%(digest)s, %(token_id)s, %(identity)s, %(expires_at)s, %(is_code)s)

-- name: delete_session
DELETE FROM browser_session WHERE digest = %(digest)s AND is_code = %(is_code)s
RETURNING token_id, identity, expires_at

-- name: reviewed_groups
SELECT digest FROM reviewed_edit WHERE deployment_id = %(deployment_id)s AND person = %(person)s

-- name: insert_review
INSERT INTO reviewed_edit (deployment_id, person, digest)
VALUES (%(deployment_id)s, %(person)s, %(digest)s)
ON CONFLICT DO NOTHING

-- name: delete_review
DELETE FROM reviewed_edit
WHERE deployment_id = %(deployment_id)s
    AND (
        (person = %(person)s AND digest = %(digest)s)
        OR reviewed_at < now() - %(retention)s::interval
    )

-- name: plan_history
SELECT @plan_columns FROM @listed_plans
WHERE deployment_id = %(deployment_id)s
    AND NOT EXISTS (
        SELECT FROM unnest(%(words)s::text[]) AS word
        WHERE strpos(lower(concat(
            headline ->> 0, ' ', request ->> 'tag', ' ', request #>> '{github,sha}', ' ',
            request #>> '{github,owner}', '/', request #>> '{github,repo}',
            '#', request #>> '{github,pr_number}'
        )), lower(word)) = 0
    )
    AND (
        %(before)s::uuid IS NULL
        OR (created_at, id) < (SELECT created_at, id FROM @listed_plans WHERE id = %(before)s)
    )
ORDER BY created_at DESC, id DESC
LIMIT %(limit)s

-- name: newest_plans
SELECT deployment.slug, deployment.name, plan.*
FROM deployment
LEFT JOIN LATERAL (
    SELECT @plan_columns FROM @listed_plans
    WHERE deployment_id = deployment.id
    ORDER BY created_at DESC, id DESC
    LIMIT 1
) AS plan ON true
WHERE deployment.workspace_id = %(workspace_id)s
ORDER BY deployment.slug

-- name: newest_plans_of_pull_request
SELECT deployment.slug, deployment.name, plan.*
FROM (
    SELECT DISTINCT ON (supersedes_key) @plan_columns FROM @listed_plans
    WHERE workspace_id = %(workspace_id)s
        AND lower(request #>> '{github,owner}') = lower(%(owner)s)
        AND lower(request #>> '{github,repo}') = lower(%(repo)s)
        AND request #>> '{github,pr_number}' = %(number)s
    ORDER BY supersedes_key, created_at DESC, id DESC
) AS plan
JOIN deployment ON deployment.id = plan.deployment_id
ORDER BY deployment.slug, plan.created_at

-- name: newer_plan
SELECT id FROM deployment_plan
WHERE deployment_id = %(deployment_id)s AND created_at > %(created_at)s AND supersedes_key = %(key)s
ORDER BY created_at DESC
LIMIT 1

-- name: idempotency_key
SELECT idempotency_key FROM deployment_plan WHERE id = %(plan_id)s

-- name: summaries
SELECT id, result FROM deployment_plan WHERE id = ANY(%(ids)s::uuid[]) AND status = 'completed'

-- name: headlines
SELECT id, headline FROM deployment_plan WHERE id = ANY(%(ids)s::uuid[]) AND headline IS NOT NULL
