-- Like pgqueuer's dequeue, which can't skip jobs. It ignores a step's limit across workers.
-- A job qualifies if its priority is above $5, or if $4 isn't NULL and has none of its owners.
UPDATE pgqueuer
SET status = 'picked', queue_manager_id = $1, updated = now(), heartbeat = now()
WHERE id = ANY(ARRAY(
    SELECT id FROM pgqueuer
    WHERE entrypoint = ANY($2::text[]) AND execute_after <= now()
      AND (status = 'queued' OR (status = 'picked' AND heartbeat < now() - $3::interval))
      AND (NOT ARRAY[headers ->> 'plan', headers ->> 'workspace'] && $4::text[] OR priority > $5)
    ORDER BY priority DESC, execute_after, id
    LIMIT $6
    FOR UPDATE SKIP LOCKED
))
RETURNING *
