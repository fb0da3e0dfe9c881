ALTER TABLE deployment_plan
    -- Whether secrets are masked across its targets (ADR 16).
    ADD COLUMN is_masked BOOLEAN NOT NULL DEFAULT FALSE,
    -- For a retry, the first plan of its chain of retries. That plan may be deleted.
    ADD COLUMN root_plan_id UUID;

ALTER TABLE deployment_plan_target_result DROP COLUMN is_reusable;

DROP INDEX deployment_plan_target_result_open;
CREATE INDEX deployment_plan_target_result_open
    ON deployment_plan_target_result (plan_id, answered_at) WHERE status = 'computing';
