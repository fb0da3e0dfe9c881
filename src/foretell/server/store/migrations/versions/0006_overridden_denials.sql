-- One row for each denial that an override covers in a plan, which may be a later plan than the
-- override's own. Rows outlive a superseded plan, so they have no foreign key to it.
CREATE TABLE overridden_denial (
    plan_id UUID NOT NULL,
    target_id UUID NOT NULL,
    override_id UUID NOT NULL REFERENCES deployment_plan_override(id) ON DELETE CASCADE,
    pull_request_key TEXT COLLATE "C" NOT NULL,
    head TEXT COLLATE "C" NOT NULL,
    denial_digest TEXT COLLATE "C" NOT NULL,
    content_digest TEXT COLLATE "C" NOT NULL,
    expires_at TIMESTAMPTZ NOT NULL,
    PRIMARY KEY (plan_id, target_id, override_id, denial_digest)
);
CREATE INDEX overridden_denial_pull_request ON overridden_denial (pull_request_key);
CREATE INDEX overridden_denial_override ON overridden_denial (override_id);
CREATE INDEX overridden_denial_expiry ON overridden_denial (expires_at);
