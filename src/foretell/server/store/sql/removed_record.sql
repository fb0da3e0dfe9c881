-- The records of removed inventory items.

-- columns: has_item
workspace_id = %(workspace_id)s AND CASE %(kind)s::text
    WHEN 'deployments' THEN deployment
    WHEN 'environments' THEN environment
    WHEN 'resources' THEN resource
END IN (SELECT unnest(%(refs)s::text[]))

-- name: keep_records
WITH extended AS (
    UPDATE removed_record SET expires_at = %(expires_at)s WHERE expires_at > %(now)s AND @has_item
)
INSERT INTO removed_record
    (workspace_id, deployment, environment, resource, body, recorded_at, expires_at)
SELECT *, %(expires_at)s FROM (
    SELECT d.workspace_id, d.slug AS deployment, e.name AS environment, r.identifier AS resource,
        deployed.body, recorded_at
    FROM deployed
    JOIN deployment AS d ON d.id = deployment_id
    JOIN environment AS e ON e.id = environment_id
    JOIN resource AS r ON r.id = resource_id
) AS named
WHERE @has_item

-- name: rename_in_removed_records
UPDATE removed_record SET
    deployment = CASE %(kind)s::text WHEN 'deployments' THEN %(new_ref)s ELSE deployment END,
    environment = CASE %(kind)s::text WHEN 'environments' THEN %(new_ref)s ELSE environment END,
    resource = CASE %(kind)s::text WHEN 'resources' THEN %(new_ref)s ELSE resource END
WHERE expires_at > %(now)s AND @has_item

-- name: restorable_records
SELECT DISTINCT ON (deployment, environment, resource)
    deployment, environment, resource, body #>> '{version,tag}' AS tag, recorded_at
FROM removed_record
WHERE workspace_id = %(workspace_id)s AND expires_at > %(now)s
    AND deployment IN (SELECT unnest(%(deployments)s::text[]))
    AND environment IN (SELECT unnest(%(environments)s::text[]))
    AND resource IN (SELECT unnest(%(resources)s::text[]))
ORDER BY deployment, environment, resource, recorded_at DESC

-- name: restore_records
WITH returned AS (
    DELETE FROM removed_record AS kept
    USING deployment AS d, environment AS e, resource AS r
    WHERE kept.workspace_id = %(workspace_id)s AND expires_at > %(now)s
        AND (d.workspace_id, d.slug) = (kept.workspace_id, kept.deployment)
        AND (e.workspace_id, e.name) = (kept.workspace_id, kept.environment)
        AND (r.workspace_id, r.identifier) = (kept.workspace_id, kept.resource)
    RETURNING d.id AS deployment_id, e.id AS environment_id, r.id AS resource_id, kept.body,
        recorded_at
),
restored AS (
    INSERT INTO deployed (deployment_id, environment_id, resource_id, body, recorded_at)
    SELECT DISTINCT ON (deployment_id, environment_id, resource_id) * FROM returned
    ORDER BY deployment_id, environment_id, resource_id, recorded_at DESC
    ON CONFLICT (deployment_id, environment_id, resource_id)
    DO UPDATE SET body = EXCLUDED.body, recorded_at = EXCLUDED.recorded_at
    WHERE deployed.recorded_at < EXCLUDED.recorded_at
    RETURNING deployment_id, environment_id, resource_id, body #>> '{version,tag}' AS tag,
        recorded_at
)
SELECT d.slug AS deployment, e.name AS environment, r.identifier AS resource, tag, recorded_at,
    environment_id, resource_id
FROM restored
JOIN deployment AS d ON d.id = deployment_id
JOIN environment AS e ON e.id = environment_id
JOIN resource AS r ON r.id = resource_id
ORDER BY d.slug, e.name, r.identifier

-- name: delete_expired_records
DELETE FROM removed_record WHERE expires_at <= %(now)s
