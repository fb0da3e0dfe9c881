ALTER TABLE deployment_plan ADD COLUMN is_concluding BOOLEAN NOT NULL DEFAULT FALSE;

-- The step `conclude` adds the targets of later rounds, which can replace some of the first. Those
-- keep their rows, because a retry starts from the first round.
ALTER TABLE deployment_plan_target
    ADD COLUMN is_base_config BOOLEAN NOT NULL DEFAULT FALSE,
    ADD COLUMN is_first_round BOOLEAN NOT NULL DEFAULT TRUE,
    ADD COLUMN is_replaced BOOLEAN NOT NULL DEFAULT FALSE;

ALTER TABLE deployment_plan_target_result ADD COLUMN evidence JSON NOT NULL DEFAULT '{}';

UPDATE deployment_plan_target_result
SET evidence = json_build_object(
    'failure', CASE WHEN status = 'errored' THEN message ELSE '' END,
    'doubts', doubts,
    'notes', ARRAY(
        SELECT line FROM unnest(string_to_array(message, chr(10))) AS line
        WHERE status = 'completed' AND NOT EXISTS (
            SELECT FROM json_array_elements(doubts) AS doubt
            WHERE strpos(line, doubt ->> 'detail') > 0
        )
    ),
    'is_affected', is_affected,
    'changed_files', changed_files,
    'compared', compared,
    'phases', COALESCE(phases, '[]')
)
WHERE position = 0 AND current IS NOT NULL;

ALTER TABLE deployment_plan_target_result
    DROP COLUMN doubts,
    DROP COLUMN is_affected,
    DROP COLUMN changed_files,
    DROP COLUMN compared,
    DROP COLUMN phases;
