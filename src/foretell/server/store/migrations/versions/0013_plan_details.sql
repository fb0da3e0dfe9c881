ALTER TABLE deployment_plan ADD COLUMN unread_files JSON, ADD COLUMN outage TEXT;

-- Only slow work has a row. `subject` is an invocation's id, or a stage of the plan itself.
CREATE TABLE plan_wait (
    plan_id UUID NOT NULL REFERENCES deployment_plan (id) ON DELETE CASCADE,
    subject TEXT COLLATE "C" NOT NULL,
    kind TEXT NOT NULL,
    since TIMESTAMPTZ NOT NULL,
    PRIMARY KEY (plan_id, subject)
);
