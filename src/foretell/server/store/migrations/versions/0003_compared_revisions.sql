ALTER TABLE deployment_plan_target_result ADD COLUMN compared JSON NOT NULL DEFAULT '{}';
