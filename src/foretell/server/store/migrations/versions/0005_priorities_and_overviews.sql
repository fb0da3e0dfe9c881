-- pgqueuer runs the highest priority first. Webhooks and reports have 1. Any other job has minus the
-- second in which it's due, so the longer it has waited, the fewer jobs can overtake it.
CREATE FUNCTION foretell_priority(step TEXT, due TIMESTAMPTZ) RETURNS INTEGER
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN step IN ('pull_request', 'report') THEN 1
        ELSE date_part('epoch', TIMESTAMPTZ '2025-01-01 00:00Z' - due)::integer END
$$;

-- The first line of a completed plan, and its document without diffs.
ALTER TABLE deployment_plan ADD COLUMN headline JSON, ADD COLUMN brief_document BYTEA;
