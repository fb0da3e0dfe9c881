-- A table of its own, so that marking many plans doesn't wait for the locks on their rows.
CREATE TABLE outdated_plan (
    outdated_id UUID PRIMARY KEY REFERENCES deployment_plan(id) ON DELETE CASCADE,
    -- No refresh will bring the plan up to date.
    is_final BOOLEAN NOT NULL DEFAULT false
);

-- The deployments whose open pull requests need a refresh. A deleted deployment is among them.
CREATE TABLE changed_deployment (
    workspace_id UUID NOT NULL REFERENCES workspace(id) ON DELETE CASCADE,
    deployment_id UUID NOT NULL,
    first_changed_at TIMESTAMPTZ NOT NULL,
    last_changed_at TIMESTAMPTZ NOT NULL,
    PRIMARY KEY (workspace_id, deployment_id)
);

-- For a refresh with an unchanged result, the earlier plan that GitHub still links to.
ALTER TABLE deployment_plan ADD COLUMN shown_as UUID;
