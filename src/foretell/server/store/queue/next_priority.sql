-- The priority of the job that a worker would get next, or NULL. It uses pgqueuer's index.
SELECT max((
    SELECT priority FROM pgqueuer
    WHERE entrypoint = step AND status = 'queued' AND execute_after <= now()
    ORDER BY priority DESC
    LIMIT 1
)) AS priority
FROM unnest($1::text[]) AS step
