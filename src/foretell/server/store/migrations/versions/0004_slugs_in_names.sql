-- A workspace's name defaults to its first slug, and a rename keeps it. So the name shows an
-- earlier rename even after the plans of that time have expired.
INSERT INTO workspace_slug (slug, workspace_id)
SELECT name, id FROM workspace WHERE name ~ '^[a-z0-9-]+$'
ON CONFLICT DO NOTHING;
