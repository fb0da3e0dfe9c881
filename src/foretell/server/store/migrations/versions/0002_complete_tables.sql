-- 0001 was edited in place several times, so a database at that version has any number of these.

ALTER TABLE deployment_plan ADD COLUMN IF NOT EXISTS findings JSON;

ALTER TABLE deployment_plan_target
    ADD COLUMN IF NOT EXISTS parent_id UUID,
    ADD COLUMN IF NOT EXISTS cluster TEXT NOT NULL DEFAULT '',
    ADD COLUMN IF NOT EXISTS deployment TEXT NOT NULL DEFAULT '';

ALTER TABLE deployment_plan_target_result
    ADD COLUMN IF NOT EXISTS parent_id UUID,
    ADD COLUMN IF NOT EXISTS is_affected BOOLEAN NOT NULL DEFAULT TRUE,
    ADD COLUMN IF NOT EXISTS changed_files JSON,
    ADD COLUMN IF NOT EXISTS doubts JSON NOT NULL DEFAULT '[]',
    ADD COLUMN IF NOT EXISTS approval TEXT NOT NULL DEFAULT '',
    ADD COLUMN IF NOT EXISTS fields JSON,
    ADD COLUMN IF NOT EXISTS findings JSON;

ALTER TABLE github_thread DROP CONSTRAINT IF EXISTS github_thread_deployment_id_fkey;
ALTER TABLE github_check DROP CONSTRAINT IF EXISTS github_check_deployment_id_fkey;

ALTER TABLE browser_session
    ALTER COLUMN token_id DROP NOT NULL,
    ADD COLUMN IF NOT EXISTS identity JSON,
    DROP CONSTRAINT IF EXISTS browser_session_check,
    ADD CONSTRAINT browser_session_check CHECK (num_nonnulls(token_id, identity) = 1);

CREATE INDEX IF NOT EXISTS foretell_job_group ON pgqueuer ((headers ->> 'group'))
    WHERE headers ->> 'group' IS NOT NULL;

CREATE OR REPLACE VIEW job_queue AS
SELECT count(DISTINCT COALESCE(headers ->> 'group', id::text)) AS length
FROM pgqueuer
WHERE status = 'picked' OR (status = 'queued' AND execute_after <= now());
