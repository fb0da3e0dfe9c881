-- The rows of `deployed` whose deployment, environment or resource was removed. They have names in
-- place of ids, because an item that comes back gets a new id. After a rename, several rows can
-- have the same names.
CREATE TABLE removed_record (
    workspace_id UUID NOT NULL REFERENCES workspace(id) ON DELETE CASCADE,
    deployment TEXT COLLATE "C" NOT NULL,
    environment TEXT COLLATE "C" NOT NULL,
    resource TEXT COLLATE "C" NOT NULL,
    body JSON NOT NULL,
    recorded_at TIMESTAMPTZ NOT NULL,
    expires_at TIMESTAMPTZ NOT NULL
);
CREATE INDEX removed_record_workspace ON removed_record (workspace_id);
CREATE INDEX removed_record_expiry ON removed_record (expires_at);
