-- Workspaces, inventory items and deployed versions.

-- name: workspaces
SELECT id, slug, name FROM workspace ORDER BY slug

-- name: workspace
SELECT id, slug, name FROM workspace
WHERE id = %(id)s OR slug = %(ref)s
ORDER BY id = %(id)s DESC NULLS LAST
LIMIT 1

-- name: workspace_that_had_slug
SELECT id, workspace.slug, name
FROM workspace JOIN workspace_slug ON workspace_id = id
WHERE workspace_slug.slug = %(slug)s
ORDER BY workspace.slug
LIMIT 1

-- The table `workspace` still shows the old slug here. An older server may have saved that one.
-- name: put_workspace
WITH saved AS (
    INSERT INTO workspace (id, slug, name) VALUES (%(id)s, %(slug)s, %(name)s)
    ON CONFLICT (id) DO UPDATE SET slug = EXCLUDED.slug, name = EXCLUDED.name
    RETURNING slug, id
)
INSERT INTO workspace_slug (slug, workspace_id)
SELECT slug, id FROM saved
UNION
SELECT slug, id FROM workspace WHERE id = %(id)s
ON CONFLICT DO NOTHING

-- name: inventory
SELECT 'deployments' AS kind, body, slug AS ref
FROM deployment WHERE workspace_id = %(workspace_id)s
UNION ALL
SELECT 'environments', body, name FROM environment WHERE workspace_id = %(workspace_id)s
UNION ALL
SELECT 'resources', body, identifier FROM resource WHERE workspace_id = %(workspace_id)s
UNION ALL
SELECT 'job-agents', body, name FROM job_agent WHERE workspace_id = %(workspace_id)s
UNION ALL
SELECT 'policies', body, name FROM policy WHERE workspace_id = %(workspace_id)s
ORDER BY ref

-- name: deployment
SELECT body FROM deployment
WHERE workspace_id = %(workspace_id)s AND (id = %(id)s OR slug = %(ref)s)
ORDER BY id = %(id)s DESC NULLS LAST
LIMIT 1

-- name: agent_specs
SELECT body FROM job_agent ORDER BY name, id

-- name: policies
SELECT body FROM policy WHERE workspace_id = %(workspace_id)s ORDER BY name

-- If another workspace has the id, its row is neither changed nor returned.
-- name: put_deployments
INSERT INTO deployment AS item (id, workspace_id, slug, name, body)
SELECT id, %(workspace_id)s::uuid, ref, name, body
FROM unnest(%(ids)s::uuid[], %(refs)s::text[], %(names)s::text[], %(bodies)s::json[])
    AS part (id, ref, name, body)
ON CONFLICT (id) DO UPDATE SET slug = EXCLUDED.slug, name = EXCLUDED.name, body = EXCLUDED.body
WHERE item.workspace_id = EXCLUDED.workspace_id
RETURNING id

-- name: put_environments
INSERT INTO environment AS item (id, workspace_id, name, body)
SELECT id, %(workspace_id)s::uuid, ref, body
FROM unnest(%(ids)s::uuid[], %(refs)s::text[], %(bodies)s::json[]) AS part (id, ref, body)
ON CONFLICT (id) DO UPDATE SET name = EXCLUDED.name, body = EXCLUDED.body
WHERE item.workspace_id = EXCLUDED.workspace_id
RETURNING id

-- name: put_resources
INSERT INTO resource AS item (id, workspace_id, identifier, body)
SELECT id, %(workspace_id)s::uuid, ref, body
FROM unnest(%(ids)s::uuid[], %(refs)s::text[], %(bodies)s::json[]) AS part (id, ref, body)
ON CONFLICT (id) DO UPDATE SET identifier = EXCLUDED.identifier, body = EXCLUDED.body
WHERE item.workspace_id = EXCLUDED.workspace_id
RETURNING id

-- name: put_job_agents
INSERT INTO job_agent AS item (id, workspace_id, name, body)
SELECT id, %(workspace_id)s::uuid, ref, body
FROM unnest(%(ids)s::uuid[], %(refs)s::text[], %(bodies)s::json[]) AS part (id, ref, body)
ON CONFLICT (id) DO UPDATE SET name = EXCLUDED.name, body = EXCLUDED.body
WHERE item.workspace_id = EXCLUDED.workspace_id
RETURNING id

-- name: put_policies
INSERT INTO policy AS item (id, workspace_id, name, body)
SELECT id, %(workspace_id)s::uuid, ref, body
FROM unnest(%(ids)s::uuid[], %(refs)s::text[], %(bodies)s::json[]) AS part (id, ref, body)
ON CONFLICT (id) DO UPDATE SET name = EXCLUDED.name, body = EXCLUDED.body
WHERE item.workspace_id = EXCLUDED.workspace_id
RETURNING id

-- name: delete_deployments
DELETE FROM deployment WHERE workspace_id = %(workspace_id)s AND id = ANY(%(ids)s::uuid[])

-- name: delete_environments
DELETE FROM environment WHERE workspace_id = %(workspace_id)s AND id = ANY(%(ids)s::uuid[])

-- name: delete_resources
DELETE FROM resource WHERE workspace_id = %(workspace_id)s AND id = ANY(%(ids)s::uuid[])

-- name: delete_job_agents
DELETE FROM job_agent WHERE workspace_id = %(workspace_id)s AND id = ANY(%(ids)s::uuid[])

-- name: delete_policies
DELETE FROM policy WHERE workspace_id = %(workspace_id)s AND id = ANY(%(ids)s::uuid[])

-- name: records
SELECT environment_id, resource_id, body
FROM deployed
WHERE deployment_id = %(deployment_id)s AND (environment_id, resource_id) IN (
    SELECT * FROM unnest(%(environment_ids)s::uuid[], %(resource_ids)s::uuid[])
)

-- name: delete_records
DELETE FROM deployed
WHERE deployment_id = %(deployment_id)s AND (environment_id, resource_id) IN (
    SELECT * FROM unnest(%(environment_ids)s::uuid[], %(resource_ids)s::uuid[])
)
RETURNING resource_id

-- name: save_records
INSERT INTO deployed (deployment_id, environment_id, resource_id, body, recorded_at)
SELECT %(deployment_id)s::uuid, environment_id, resource_id, body, %(at)s
FROM unnest(%(environment_ids)s::uuid[], %(resource_ids)s::uuid[], %(bodies)s::json[])
    AS record (environment_id, resource_id, body)
ON CONFLICT (deployment_id, environment_id, resource_id)
DO UPDATE SET body = EXCLUDED.body, recorded_at = EXCLUDED.recorded_at
WHERE deployed.recorded_at <= EXCLUDED.recorded_at

-- name: recorded_versions
SELECT environment_id, resource_id, body -> 'version' AS version, body ->> 'commit' AS commit,
    recorded_at, body ->> 'recorded_by' AS recorded_by
FROM deployed WHERE deployment_id = %(deployment_id)s

-- name: count_recorded_versions
SELECT id, count(*) FROM deployed, unnest(ARRAY[deployment_id, environment_id, resource_id]) AS id
WHERE id IN (SELECT unnest(%(ids)s::uuid[]))
GROUP BY id

-- name: observed_targets
SELECT body FROM observed_targets WHERE deployment_id = %(deployment_id)s

-- name: save_observed_targets
INSERT INTO observed_targets (deployment_id, body) VALUES (%(deployment_id)s, %(body)s)
ON CONFLICT (deployment_id) DO UPDATE SET body = EXCLUDED.body
