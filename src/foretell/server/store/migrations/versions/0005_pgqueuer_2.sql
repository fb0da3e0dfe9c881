-- Running workers lock these two tables in either order. Waiting for the second one while holding
-- the first could end in a deadlock, so release the first and try again.
DO $$
BEGIN
    LOOP
        BEGIN
            LOCK TABLE pgqueuer;
            LOCK TABLE pgqueuer_log NOWAIT;
            EXIT;
        EXCEPTION WHEN lock_not_available THEN
            PERFORM pg_sleep(0.05);
        END;
    END LOOP;
END;
$$;

-- The statements of `Queries.plan_upgrade` in pgqueuer 2.5.0, for the tables of 0001_queue.sql.
-- They change no row.
ALTER TABLE pgqueuer ADD COLUMN cancel_requested timestamp with time zone;
DROP INDEX IF EXISTS pgqueuer_priority_id_id1_idx;
DROP INDEX IF EXISTS pgqueuer_updated_id_id1_idx;
DROP INDEX IF EXISTS pgq_rebuild_69a1d652;
CREATE INDEX pgq_rebuild_69a1d652 ON pgqueuer USING btree (entrypoint, priority DESC, execute_after, id) WHERE (status = 'queued'::pgqueuer_status);
DROP INDEX IF EXISTS pgqueuer_ep_prio_id_idx;
ALTER INDEX pgq_rebuild_69a1d652 RENAME TO pgqueuer_ep_prio_id_idx;
DROP INDEX IF EXISTS pgq_rebuild_40e0e61e;
CREATE INDEX pgq_rebuild_40e0e61e ON pgqueuer_log USING btree (created DESC) WHERE (status = 'exception'::pgqueuer_status);
DROP INDEX IF EXISTS pgqueuer_log_status;
ALTER INDEX pgq_rebuild_40e0e61e RENAME TO pgqueuer_log_status;
CREATE INDEX pgqueuer_statistics_created ON pgqueuer_statistics USING btree (created);
