-- Queue each (step, id) once, at the earliest requested time.
--
-- pgqueuer's enqueue can skip a duplicate, but can't move it to an earlier time. Also, DO UPDATE
-- locks the queued row even if its condition is false, so no worker runs the job before this
-- transaction commits its data. Rows are sorted by key to avoid deadlocks.
INSERT INTO pgqueuer AS job
    (priority, entrypoint, payload, dedupe_key, execute_after, status, headers)
SELECT
    foretell_priority(step, now() + min(due)),
    step, convert_to(id, 'UTF8'), step || ':' || id, now() + min(after), 'queued',
    jsonb_strip_nulls(jsonb_build_object(
        'group', NULLIF(max(grp), ''), 'plan', max(plan), 'workspace', max(workspace)
    ))
FROM unnest(
    %(steps)s::text[], %(ids)s::text[], %(delays)s::interval[], %(due)s::interval[],
    %(groups)s::text[], %(plans)s::text[], %(workspaces)s::text[]
) AS batch (step, id, after, due, grp, plan, workspace)
-- Every invocation of a plan asks for the same `settle`. A shared lock also keeps workers away from
-- it, and doesn't make these transactions wait for each other.
WHERE step <> 'settle' OR NOT EXISTS (
    SELECT FROM pgqueuer AS waiting
    WHERE waiting.dedupe_key = batch.step || ':' || batch.id
        AND waiting.status = 'queued' AND waiting.execute_after <= clock_timestamp()
    FOR SHARE
)
GROUP BY step, id
ORDER BY step || ':' || id
ON CONFLICT (dedupe_key) WHERE status IN ('queued', 'picked') AND dedupe_key IS NOT NULL
DO UPDATE SET
    execute_after = excluded.execute_after, priority = greatest(job.priority, excluded.priority)
WHERE job.execute_after > excluded.execute_after
