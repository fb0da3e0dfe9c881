-- API tokens.

-- name: insert_token
INSERT INTO token (id, name, role, digest, workspace_id, created_at, expires_at, revoked_at)
VALUES (
    %(id)s, %(name)s, %(role)s, %(digest)s, %(workspace_id)s, %(created_at)s, %(expires_at)s,
    %(revoked_at)s
)

-- name: token
SELECT id, name, role, digest, workspace_id, created_at, expires_at, revoked_at
FROM token WHERE digest = %(digest)s

-- Read a request's token, workspace, deployment and plan in one round trip.
-- name: request_context
SELECT p.*, d.slug AS deployment_slug, s.identity, s.expires_at AS identity_expires_at,
    w.id AS "workspace.id", w.slug AS "workspace.slug", w.name AS "workspace.name",
    t.id AS "token.id", t.name AS "token.name", t.role AS "token.role", t.digest AS "token.digest",
    t.workspace_id AS "token.workspace_id", t.created_at AS "token.created_at",
    t.expires_at AS "token.expires_at", t.revoked_at AS "token.revoked_at"
FROM (VALUES (1)) AS request
LEFT JOIN LATERAL (
    SELECT id, name, role, digest, workspace_id, created_at, expires_at, revoked_at
    FROM token WHERE digest = %(digest)s
    UNION ALL
    SELECT id, name, role, token.digest, workspace_id, created_at,
        LEAST(token.expires_at, session.expires_at), revoked_at
    FROM browser_session AS session JOIN token ON token.id = session.token_id
    WHERE session.digest = %(session)s AND NOT session.is_code
) AS t ON true
LEFT JOIN browser_session AS s ON s.digest = %(session)s AND s.identity IS NOT NULL
LEFT JOIN LATERAL (
    SELECT id, slug, name FROM workspace
    WHERE id = %(workspace_id)s OR slug = %(workspace)s
    ORDER BY id = %(workspace_id)s DESC NULLS LAST
    LIMIT 1
) AS w ON true
LEFT JOIN LATERAL (
    SELECT id, slug FROM deployment
    WHERE workspace_id = w.id AND (id = %(deployment_id)s OR slug = %(deployment)s)
    ORDER BY id = %(deployment_id)s DESC NULLS LAST
    LIMIT 1
) AS d ON true
LEFT JOIN LATERAL (
    SELECT @plan_columns FROM @listed_plans
    WHERE id = %(plan_id)s AND deployment_id = d.id
) AS p ON true

-- name: tokens
SELECT id, name, role, digest, workspace_id, created_at, expires_at, revoked_at
FROM token
WHERE %(workspace_id)s::uuid IS NULL OR workspace_id = %(workspace_id)s
ORDER BY created_at DESC, id DESC

-- name: revoke_token
UPDATE token SET revoked_at = %(at)s WHERE id = %(token_id)s AND revoked_at IS NULL
RETURNING id
