ALTER TABLE deployment_plan ADD COLUMN delivery JSON;

-- No worker reports these again, so they would stay `pending`.
UPDATE deployment_plan
SET delivery = '{"status": "skipped", "message": "this plan is older than the record of deliveries"}'
WHERE status <> 'computing' AND request #>> '{github,sha}' IS NOT NULL;
