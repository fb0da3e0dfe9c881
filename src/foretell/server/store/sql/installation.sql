-- Values that exist once per installation.

-- The update changes nothing. It makes the statement return the existing row.
-- name: installation_key_id
INSERT INTO installation AS known (key_id) VALUES (%(key_id)s)
ON CONFLICT (is_only) DO UPDATE SET key_id = known.key_id
RETURNING known.key_id

-- name: replace_installation_key_id
INSERT INTO installation (key_id) VALUES (%(key_id)s)
ON CONFLICT (is_only) DO UPDATE SET key_id = EXCLUDED.key_id

-- name: schema_columns
SELECT class.relname || '.' || attribute.attname AS name
FROM pg_class AS class
JOIN pg_namespace AS namespace ON namespace.oid = class.relnamespace
JOIN pg_attribute AS attribute ON attribute.attrelid = class.oid
WHERE namespace.nspname = ANY (current_schemas(FALSE))
    AND class.relkind = 'r' AND attribute.attnum > 0 AND NOT attribute.attisdropped

-- name: schema_revision
SELECT version_num FROM alembic_version
