-- A list of targets for each deployment. It outlives the plans that observed them.
CREATE TABLE observed_targets (
    deployment_id UUID PRIMARY KEY REFERENCES deployment(id) ON DELETE CASCADE,
    body JSON NOT NULL
);
