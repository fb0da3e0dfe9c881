-- Pull requests and their webhook events.

-- name: insert_delivery
INSERT INTO github_delivery (id, digest, subject, event, received_at)
VALUES (%(id)s, %(digest)s, %(subject)s, %(event)s, %(received_at)s)
ON CONFLICT DO NOTHING
RETURNING id

-- Don't wait for the lock: that would occupy a connection, and the caller can retry.
-- name: lock_pr_or_commit
SELECT pg_try_advisory_xact_lock(hashtextextended(%(subject)s, 1))

-- name: pending_deliveries
SELECT id, digest, subject, event, received_at
FROM github_delivery
WHERE subject = %(subject)s AND event IS NOT NULL
ORDER BY position

-- name: finish_deliveries
UPDATE github_delivery SET event = NULL WHERE id = ANY(%(ids)s)

-- name: delete_old_deliveries
DELETE FROM github_delivery WHERE received_at < %(before)s

-- Keep open pull requests, however idle, or a new rule would never reach their checks.
-- name: delete_old_pull_requests
DELETE FROM pull_request WHERE saved_at < %(before)s AND listed_in IS NULL

-- name: pull_request_state
SELECT body FROM pull_request WHERE subject = %(subject)s

-- name: save_pull_request_state
INSERT INTO pull_request (subject, body, saved_at, listed_in)
VALUES (%(subject)s, %(body)s, %(at)s, %(listed_in)s)
ON CONFLICT (subject) DO UPDATE
SET body = EXCLUDED.body, saved_at = EXCLUDED.saved_at, listed_in = EXCLUDED.listed_in

-- Search the text, because JSON operators fail on a title with an escaped NUL.
-- name: pull_requests_with_commit
SELECT body FROM pull_request
WHERE starts_with(subject, %(prefix)s) AND strpos(body::text, %(sha)s) > 0
ORDER BY subject

-- name: items_with_word
SELECT workspace_id, id FROM deployment WHERE position(lower(%(word)s) IN lower(body::text)) > 0
UNION ALL
SELECT workspace_id, id FROM job_agent WHERE position(lower(%(word)s) IN lower(body::text)) > 0
UNION ALL
SELECT workspace_id, id FROM environment WHERE position(lower(%(word)s) IN lower(body::text)) > 0
UNION ALL
SELECT workspace_id, id FROM resource WHERE position(lower(%(word)s) IN lower(body::text)) > 0
ORDER BY workspace_id, id

-- name: plans_of_pull_request
SELECT @plan_columns
FROM deployment_plan
WHERE lower(request #>> '{github,owner}') = lower(%(owner)s)
    AND lower(request #>> '{github,repo}') = lower(%(repo)s)
    AND request #>> '{github,pr_number}' = %(number)s::text
    AND supersedes_key IS NOT NULL AND status <> 'failed' AND NOT is_retired
    AND (%(key_prefix)s = '' OR starts_with(idempotency_key, %(key_prefix)s))
ORDER BY created_at, id
FOR NO KEY UPDATE

-- name: webhook_plans
SELECT @plan_columns
FROM deployment_plan
WHERE request #>> '{github,sha}' = %(sha)s AND request #>> '{webhook,pull_request_key}' = %(key)s
    AND workspace_id = %(workspace_id)s AND NOT is_retired
ORDER BY created_at DESC, id DESC

-- Match both the requested and the reported commit. A request can name an abbreviated commit, or
-- the merge commit, which is reported on the head.
-- name: plans_of_commit
SELECT DISTINCT ON (deployment_id, request #>> '{github,pr_number}',
        request ->> 'environment_selector', request ->> 'resource_selector', supersedes_key)
    @plan_columns
FROM deployment_plan
WHERE id IN (
        SELECT id
        FROM deployment_plan
        WHERE request #>> '{github,sha}' = %(sha)s
            AND lower(request #>> '{github,owner}') = lower(%(owner)s)
            AND lower(request #>> '{github,repo}') = lower(%(repo)s)
        UNION ALL
        SELECT plan_id
        FROM github_check
        WHERE owner = lower(%(owner)s) AND repo = lower(%(repo)s) AND commit = %(sha)s
    )
    AND NOT is_retired AND @is_attached
ORDER BY deployment_id, request #>> '{github,pr_number}', request ->> 'environment_selector',
    request ->> 'resource_selector', supersedes_key, created_at DESC, id DESC

-- Include retired plans: their checks stay on the commit, for example after a reopening.
-- name: requested_plans
SELECT @plan_columns
FROM deployment_plan
WHERE deployment_id = %(deployment_id)s
    AND lower(request #>> '{github,owner}') = lower(%(owner)s)
    AND lower(request #>> '{github,repo}') = lower(%(repo)s)
    AND (starts_with(%(commit)s, lower(request #>> '{github,sha}')) OR @confirmed_head = %(commit)s)
    AND COALESCE(request #>> '{webhook,pull_request_key}', '') = ''
    AND request #>> '{webhook,other_deployment_count}' IS NOT NULL
    AND reason IS DISTINCT FROM 'superseded' AND @is_attached
ORDER BY created_at DESC, id DESC

-- Without `environment_ids`, the change concerns all targets.
-- name: mark_outdated
WITH marked AS (
    INSERT INTO outdated_plan (outdated_id)
    SELECT id FROM deployment_plan AS plan
    WHERE deployment_id = ANY(%(deployment_ids)s::uuid[])
        AND NOT EXISTS (SELECT FROM outdated_plan WHERE outdated_id = plan.id)
        AND (
            %(environment_ids)s::uuid[] IS NULL OR fanned_out_at IS NULL OR EXISTS (
                SELECT FROM deployment_plan_target
                WHERE plan_id = plan.id AND (environment_id, resource_id) IN (
                    SELECT * FROM unnest(%(environment_ids)s::uuid[], %(resource_ids)s::uuid[])
                )
            )
        )
    FOR KEY SHARE SKIP LOCKED -- skips only the plans that the sweep is deleting
    ON CONFLICT DO NOTHING
    RETURNING outdated_id
)
SELECT @plan_columns FROM deployment_plan
WHERE id IN (SELECT outdated_id FROM marked) AND NOT is_retired

-- name: keep_outdated
INSERT INTO outdated_plan (outdated_id, is_final) VALUES (%(plan_id)s, TRUE)
ON CONFLICT (outdated_id) DO UPDATE SET is_final = TRUE

-- name: save_changed_deployments
INSERT INTO changed_deployment (workspace_id, deployment_id, first_changed_at, last_changed_at)
SELECT %(workspace_id)s::uuid, unnest(%(deployment_ids)s::uuid[]), %(at)s, %(at)s
ON CONFLICT (workspace_id, deployment_id) DO UPDATE SET last_changed_at = EXCLUDED.last_changed_at

-- name: take_changed_deployments
DELETE FROM changed_deployment
WHERE workspace_id = %(workspace_id)s
    AND (last_changed_at <= %(quiet_since)s OR first_changed_at <= %(waiting_since)s)
RETURNING deployment_id

-- name: has_changed_deployments
SELECT EXISTS (SELECT FROM changed_deployment WHERE workspace_id = %(workspace_id)s)

-- A pull request's first plans exist before its state does.
-- name: pull_requests_to_refresh
SELECT subject FROM pull_request WHERE listed_in = %(workspace_id)s
UNION
SELECT request #>> '{webhook,pull_request_key}' FROM deployment_plan
WHERE workspace_id = %(workspace_id)s AND NOT is_retired AND supersedes_key IS NOT NULL
    AND request #>> '{webhook,pull_request_key}'
        IN (SELECT subject FROM github_delivery WHERE event IS NOT NULL)
ORDER BY subject
