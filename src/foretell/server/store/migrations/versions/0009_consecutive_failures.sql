-- The attempts that have failed since the agent last responded.
ALTER TABLE deployment_plan_target_result ADD COLUMN failures INTEGER NOT NULL DEFAULT 0;
