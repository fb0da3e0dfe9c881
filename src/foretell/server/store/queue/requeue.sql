-- Requeue one running job, or all running jobs of a worker. A job that was enqueued again in the
-- meantime is merged with it, at the earlier time. The library's own retry would leave both.
--
-- A job that another worker has taken over is left to that worker, as the library leaves it.
-- A failed job leaves its group, or a claim of the group would cut its delay short.
WITH taken AS (
    DELETE FROM pgqueuer
    WHERE status = 'picked' AND queue_manager_id = %(worker)s
      AND (id = %(job)s::bigint OR %(job)s IS NULL)
    RETURNING entrypoint, payload, attempts, headers, priority
)
INSERT INTO pgqueuer AS job
    (priority, entrypoint, payload, dedupe_key, attempts, execute_after, status, headers)
SELECT
    least(max(priority), foretell_priority(entrypoint, now() + %(after)s)),
    entrypoint, payload, entrypoint || ':' || convert_from(payload, 'UTF8'),
    max(attempts) + %(failures)s, now() + %(after)s, 'queued',
    max(headers::text)::jsonb - CASE WHEN %(failures)s = 0 THEN '' ELSE 'group' END
FROM taken
GROUP BY entrypoint, payload
ORDER BY 4
ON CONFLICT (dedupe_key) WHERE status IN ('queued', 'picked') AND dedupe_key IS NOT NULL
DO UPDATE SET
    execute_after = least(job.execute_after, excluded.execute_after),
    attempts = greatest(job.attempts, excluded.attempts)
