-- Browser sessions, reviewed change groups and lists of plans and pull requests.

-- The stored plans and the expired ones, as one table.
-- columns: listed_plans
(
    SELECT id, workspace_id, deployment_id, request, created_at, expires_at, status, supersedes_key,
        deadline_at, reason, fanned_out_at, completed_at, message, override_count, headline, shown_as,
        newer_head, unread_files, outage, delivery
    FROM deployment_plan
    UNION ALL
    SELECT *, expires_at, NULL, NULL, NULL, '', 0, NULL, NULL, NULL, NULL, NULL, NULL
    FROM expired_plan
) AS listed

-- A plan's pull request as `acme/shop#7`, which is its key without the host. NULL if it has none.
-- columns: pull_name
lower((request #>> '{github,owner}') || '/' || (request #>> '{github,repo}'))
    || '#' || (request #>> '{github,pr_number}')

-- name: insert_session
WITH expired AS (DELETE FROM browser_session WHERE expires_at < now())
INSERT INTO browser_session (digest, token_id, identity, expires_at, is_code)
VALUES (%(digest)s, %(token_id)s, %(identity)s, %(expires_at)s, %(is_code)s)

-- name: delete_session
DELETE FROM browser_session WHERE digest = %(digest)s AND is_code = %(is_code)s
RETURNING token_id, identity, expires_at

-- name: person_sessions
SELECT digest, identity FROM browser_session WHERE identity IS NOT NULL AND NOT is_code

-- name: review_times
SELECT digest, reviewed_at FROM reviewed_edit
WHERE deployment_id = %(deployment_id)s AND person = %(person)s
    AND digest = ANY(%(digests)s::text[])

-- name: insert_reviews
WITH expired AS (
    DELETE FROM reviewed_edit
    WHERE deployment_id = %(deployment_id)s AND reviewed_at < now() - %(retention)s::interval
        AND NOT (person = %(person)s AND digest = ANY(%(digests)s::text[]))
)
INSERT INTO reviewed_edit (deployment_id, person, digest)
SELECT DISTINCT %(deployment_id)s::uuid, %(person)s::text, digest
FROM unnest(%(digests)s::text[]) AS digest
ORDER BY digest
ON CONFLICT (deployment_id, person, digest) DO UPDATE SET reviewed_at = now()

-- name: delete_reviews
DELETE FROM reviewed_edit
WHERE deployment_id = %(deployment_id)s AND person = %(person)s
    AND digest = ANY(%(digests)s::text[])

-- name: plan_history
SELECT @plan_columns FROM @listed_plans
WHERE deployment_id = %(deployment_id)s
    AND NOT EXISTS (
        SELECT FROM unnest(%(words)s::text[]) AS word
        WHERE strpos(lower(concat(
            headline ->> 0, ' ', request ->> 'tag', ' ', request #>> '{github,sha}', ' ',
            request #>> '{github,owner}', '/', request #>> '{github,repo}',
            '#', request #>> '{github,pr_number}',
            CASE WHEN request #>> '{webhook,refresh}' IS NOT NULL THEN ' refresh' END
        )), lower(word)) = 0
    )
    AND (
        cardinality(%(words)s::text[]) > 0 OR request #>> '{webhook,refresh}' IS NULL OR id IN (
            SELECT DISTINCT ON (supersedes_key) id FROM @listed_plans
            WHERE deployment_id = %(deployment_id)s AND request #>> '{webhook,refresh}' IS NOT NULL
            ORDER BY supersedes_key, created_at DESC, id DESC
        )
    )
    AND (
        %(before)s::uuid IS NULL
        OR (created_at, id) < (SELECT created_at, id FROM @listed_plans WHERE id = %(before)s)
    )
ORDER BY created_at DESC, id DESC
LIMIT %(limit)s

-- name: newest_plans
SELECT plan.*
FROM unnest(%(ids)s::uuid[]) AS deployment (id), LATERAL (
    SELECT @plan_columns FROM @listed_plans
    WHERE deployment_id = deployment.id
    ORDER BY created_at DESC, id DESC
    LIMIT 1
) AS plan

-- name: newest_plans_of_workspaces
SELECT DISTINCT ON (deployment.workspace_id) deployment.slug, deployment.name, plan.*
FROM deployment, LATERAL (
    SELECT @plan_columns FROM deployment_plan
    WHERE deployment_id = deployment.id
    ORDER BY created_at DESC, id DESC
    LIMIT 1
) AS plan
WHERE deployment.workspace_id = ANY(%(workspace_ids)s::uuid[])
ORDER BY deployment.workspace_id, plan.created_at DESC, plan.id DESC

-- name: deployment_counts
SELECT workspace_id, count(*) FROM deployment
WHERE workspace_id = ANY(%(workspace_ids)s::uuid[])
GROUP BY workspace_id

-- Search the state's text, because JSON operators fail on a title with an escaped NUL.
-- name: recent_pull_requests
WITH announced AS (
    SELECT listed_in AS workspace_id, substr(subject, strpos(subject, '/') + 1) AS name,
        body, saved_at
    FROM pull_request
),
requested AS (
    SELECT workspace_id, @pull_name AS name, max(created_at) AS requested_at
    FROM deployment_plan
    WHERE workspace_id = ANY(%(workspace_ids)s::uuid[]) AND supersedes_key IS NOT NULL
        AND NOT is_retired AND (expires_at > %(now)s OR status = 'computing')
        AND COALESCE(request #>> '{webhook,pull_request_key}', '') = ''
    GROUP BY workspace_id, name
)
SELECT workspace_id, name, body
FROM announced FULL JOIN requested USING (workspace_id, name)
WHERE workspace_id = ANY(%(workspace_ids)s::uuid[])
    AND name NOT IN (SELECT name FROM announced WHERE body::text ~ '"is_open": ?false')
ORDER BY greatest(saved_at, requested_at) DESC, name, workspace_id
LIMIT %(limit)s

-- An expired request counts until it's repeated, because its check stays on the commit.
-- name: plans_of_pull_requests
WITH requested AS (
    SELECT *,
        created_at = max(created_at) OVER (PARTITION BY supersedes_key, newer_head) AS is_newest,
        first_value(COALESCE(newer_head, @confirmed_head)) OVER (
            PARTITION BY workspace_id, @pull_name
            ORDER BY @is_unconfirmed AND newer_head IS NULL, created_at DESC, id DESC
        ) AS pull_head
    FROM @listed_plans
    WHERE workspace_id = ANY(%(workspace_ids)s::uuid[])
        AND @pull_name = ANY(%(names)s::text[])
        AND COALESCE(request #>> '{webhook,pull_request_key}', '') = ''
        AND reason IS DISTINCT FROM 'superseded' AND @is_attached
)
SELECT @plan_columns, @pull_name AS name, pull_head
FROM requested
WHERE is_newest OR expires_at > %(now)s
UNION ALL
SELECT @plan_columns, @pull_name, NULL
FROM deployment_plan
WHERE workspace_id = ANY(%(workspace_ids)s::uuid[])
    AND @pull_name = ANY(%(names)s::text[])
    AND request #>> '{webhook,pull_request_key}' <> '' AND NOT is_retired
ORDER BY created_at DESC, id DESC

-- name: pull_requests_by_name
SELECT body FROM pull_request WHERE substr(subject, strpos(subject, '/') + 1) = lower(%(name)s)

-- name: newest_plans_of_pull_request
SELECT deployment.slug, deployment.name, plan.*
FROM (
    SELECT DISTINCT ON (supersedes_key) @plan_columns FROM @listed_plans
    WHERE workspace_id = %(workspace_id)s
        AND lower(request #>> '{github,owner}') = lower(%(owner)s)
        AND lower(request #>> '{github,repo}') = lower(%(repo)s)
        AND request #>> '{github,pr_number}' = %(number)s
    ORDER BY supersedes_key, @is_unconfirmed, created_at DESC, id DESC
) AS plan
JOIN deployment ON deployment.id = plan.deployment_id
ORDER BY deployment.slug, plan.created_at

-- name: newer_plan
SELECT id FROM deployment_plan
WHERE deployment_id = %(deployment_id)s AND created_at > %(created_at)s AND supersedes_key = %(key)s
    AND (NOT @is_unconfirmed OR request #>> '{github,sha}' = %(sha)s)
ORDER BY created_at DESC
LIMIT 1

-- name: newest_retry
SELECT id FROM deployment_plan
WHERE deployment_id = %(deployment_id)s AND created_at >= %(created_at)s
    AND request ->> 'retry_of' = %(plan_id)s::text AND status <> 'failed'
ORDER BY created_at DESC
LIMIT 1

-- name: idempotency_key
SELECT idempotency_key FROM deployment_plan WHERE id = %(plan_id)s

-- name: summaries
SELECT id, result FROM deployment_plan WHERE id = ANY(%(ids)s::uuid[]) AND status = 'completed'

-- name: conclusions
SELECT id, result ->> 'conclusion' AS conclusion FROM deployment_plan
WHERE id = ANY(%(ids)s::uuid[]) AND result ->> 'conclusion' IS NOT NULL

-- name: headlines
SELECT id, headline FROM deployment_plan WHERE id = ANY(%(ids)s::uuid[]) AND headline IS NOT NULL
