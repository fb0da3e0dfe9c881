-- Text that is compared or sorted uses the collation "C", so it sorts by code point as Python does,
-- whatever the database's locale is. Columns that aren't searched are JSON, which preserves the
-- exact text (key order, 1e400, "\u0000"). They are JSONB where Ctrlplane's schema has JSONB.

CREATE TABLE workspace (
    id UUID PRIMARY KEY DEFAULT gen_random_uuid(),
    slug TEXT COLLATE "C" NOT NULL UNIQUE,
    name TEXT NOT NULL
);

-- The inventory. `body` is the item, and the other columns are for lookups. Uniqueness is checked
-- at the end of a statement, so that two items can swap their names.

CREATE TABLE deployment (
    id UUID PRIMARY KEY DEFAULT gen_random_uuid(),
    workspace_id UUID NOT NULL REFERENCES workspace(id) ON DELETE CASCADE,
    slug TEXT COLLATE "C" NOT NULL,
    name TEXT NOT NULL,
    body JSON NOT NULL,
    UNIQUE (workspace_id, slug) DEFERRABLE INITIALLY IMMEDIATE
);

CREATE TABLE environment (
    id UUID PRIMARY KEY DEFAULT gen_random_uuid(),
    workspace_id UUID NOT NULL REFERENCES workspace(id) ON DELETE CASCADE,
    name TEXT COLLATE "C" NOT NULL,
    body JSON NOT NULL,
    UNIQUE (workspace_id, name) DEFERRABLE INITIALLY IMMEDIATE
);

CREATE TABLE resource (
    id UUID PRIMARY KEY DEFAULT gen_random_uuid(),
    workspace_id UUID NOT NULL REFERENCES workspace(id) ON DELETE CASCADE,
    identifier TEXT COLLATE "C" NOT NULL,
    body JSON NOT NULL,
    UNIQUE (workspace_id, identifier) DEFERRABLE INITIALLY IMMEDIATE
);

CREATE TABLE job_agent (
    id UUID PRIMARY KEY DEFAULT gen_random_uuid(),
    workspace_id UUID NOT NULL REFERENCES workspace(id) ON DELETE CASCADE,
    name TEXT COLLATE "C" NOT NULL,
    body JSON NOT NULL,
    UNIQUE (workspace_id, name) DEFERRABLE INITIALLY IMMEDIATE
);

CREATE TABLE policy (
    id UUID PRIMARY KEY DEFAULT gen_random_uuid(),
    workspace_id UUID NOT NULL REFERENCES workspace(id) ON DELETE CASCADE,
    name TEXT COLLATE "C" NOT NULL,
    body JSON NOT NULL,
    UNIQUE (workspace_id, name) DEFERRABLE INITIALLY IMMEDIATE
);

-- The version that was last reported as deployed on each target.
CREATE TABLE deployed (
    deployment_id UUID NOT NULL REFERENCES deployment(id) ON DELETE CASCADE,
    environment_id UUID NOT NULL REFERENCES environment(id) ON DELETE CASCADE,
    resource_id UUID NOT NULL REFERENCES resource(id) ON DELETE CASCADE,
    body JSON NOT NULL,
    recorded_at TIMESTAMPTZ NOT NULL,
    PRIMARY KEY (deployment_id, environment_id, resource_id)
);
CREATE INDEX deployed_environment ON deployed (environment_id);
CREATE INDEX deployed_resource ON deployed (resource_id);

-- A list of targets for each deployment. It outlives the plans that observed them.
CREATE TABLE observed_targets (
    deployment_id UUID PRIMARY KEY REFERENCES deployment(id) ON DELETE CASCADE,
    body JSON NOT NULL
);

CREATE TABLE token (
    id UUID PRIMARY KEY DEFAULT gen_random_uuid(),
    name TEXT NOT NULL,
    role TEXT NOT NULL,
    digest TEXT COLLATE "C" NOT NULL UNIQUE,
    workspace_id UUID REFERENCES workspace(id) ON DELETE CASCADE,
    created_at TIMESTAMPTZ NOT NULL,
    expires_at TIMESTAMPTZ,
    revoked_at TIMESTAMPTZ
);
CREATE INDEX token_workspace ON token (workspace_id, created_at);

-- These names and the first nine columns follow Ctrlplane's RFC 0004, "Plan execution flow".
CREATE TABLE deployment_plan (
    id UUID PRIMARY KEY DEFAULT gen_random_uuid(),
    workspace_id UUID NOT NULL REFERENCES workspace(id) ON DELETE CASCADE,
    deployment_id UUID NOT NULL REFERENCES deployment(id) ON DELETE CASCADE,
    status TEXT NOT NULL DEFAULT 'computing',
    request JSONB NOT NULL,
    result JSONB,
    created_at TIMESTAMPTZ NOT NULL DEFAULT NOW(),
    completed_at TIMESTAMPTZ,
    expires_at TIMESTAMPTZ NOT NULL DEFAULT NOW() + INTERVAL '1 hour',
    reason TEXT,
    deadline_at TIMESTAMPTZ NOT NULL,
    fanned_out_at TIMESTAMPTZ,
    supersedes_key TEXT COLLATE "C",
    is_retired BOOLEAN NOT NULL DEFAULT FALSE,
    idempotency_key TEXT COLLATE "C",
    body_digest TEXT NOT NULL DEFAULT '',
    document BYTEA,
    message TEXT NOT NULL DEFAULT '',
    -- An override changes the document of a completed plan. Caches use this count to notice that.
    override_count INTEGER NOT NULL DEFAULT 0,
    -- How a completed plan differs from the plan of the previous push.
    push JSON,
    -- Set at the fan-out, if the plan is for a whole repository.
    findings JSON,
    -- The step `conclude` is running the later rounds.
    is_concluding BOOLEAN NOT NULL DEFAULT FALSE,
    -- The first line of a completed plan, and its document without diffs.
    headline JSON,
    brief_document BYTEA,
    -- For a refresh with an unchanged result, the earlier plan that GitHub still links to.
    shown_as UUID,
    -- The pull request's head, if the reporter found that the plan is for another commit.
    newer_head TEXT COLLATE "C",
    -- The changed files that no target reads.
    unread_files JSON,
    -- The temporary failure that has kept the plan from a result.
    outage TEXT,
    -- What became of the comment and the checks.
    delivery JSON
);
CREATE UNIQUE INDEX deployment_plan_idempotency_key
    ON deployment_plan (workspace_id, deployment_id, idempotency_key)
    WHERE idempotency_key IS NOT NULL;
CREATE INDEX deployment_plan_deployment ON deployment_plan (deployment_id, created_at, id);
CREATE INDEX deployment_plan_workspace ON deployment_plan (workspace_id, created_at);
CREATE INDEX deployment_plan_expires ON deployment_plan (expires_at);
CREATE INDEX deployment_plan_computing
    ON deployment_plan (workspace_id, deadline_at) WHERE status = 'computing';
CREATE INDEX deployment_plan_supersedes
    ON deployment_plan (supersedes_key, created_at)
    WHERE supersedes_key IS NOT NULL AND status <> 'failed' AND NOT is_retired;
CREATE INDEX deployment_plan_pull_request ON deployment_plan (
    lower(request #>> '{github,owner}'),
    lower(request #>> '{github,repo}'),
    (request #>> '{github,pr_number}')
) WHERE supersedes_key IS NOT NULL AND status <> 'failed' AND NOT is_retired;
CREATE INDEX deployment_plan_commit ON deployment_plan ((request #>> '{github,sha}'))
    WHERE request #>> '{github,sha}' IS NOT NULL;

-- A table of its own, so that marking many plans doesn't wait for the locks on their rows.
CREATE TABLE outdated_plan (
    outdated_id UUID PRIMARY KEY REFERENCES deployment_plan(id) ON DELETE CASCADE,
    -- No refresh will bring the plan up to date.
    is_final BOOLEAN NOT NULL DEFAULT false
);

-- The deployments whose open pull requests need a refresh. A deleted deployment is among them.
CREATE TABLE changed_deployment (
    workspace_id UUID NOT NULL REFERENCES workspace(id) ON DELETE CASCADE,
    deployment_id UUID NOT NULL,
    first_changed_at TIMESTAMPTZ NOT NULL,
    last_changed_at TIMESTAMPTZ NOT NULL,
    PRIMARY KEY (workspace_id, deployment_id)
);

-- The summary of a deleted plan, for the pages. `request` has only the tag and the commit.
CREATE TABLE expired_plan (
    id UUID PRIMARY KEY,
    workspace_id UUID NOT NULL,
    deployment_id UUID NOT NULL REFERENCES deployment ON DELETE CASCADE,
    request JSONB NOT NULL,
    created_at TIMESTAMPTZ NOT NULL,
    expires_at TIMESTAMPTZ NOT NULL,
    status TEXT NOT NULL,
    supersedes_key TEXT COLLATE "C"
);
CREATE INDEX expired_plan_deployment ON expired_plan (deployment_id, created_at, id);
CREATE INDEX expired_plan_expiry ON expired_plan (expires_at);

-- Only slow work has a row. `subject` is an invocation's id, or a stage of the plan itself.
CREATE TABLE plan_wait (
    plan_id UUID NOT NULL REFERENCES deployment_plan (id) ON DELETE CASCADE,
    subject TEXT COLLATE "C" NOT NULL,
    kind TEXT NOT NULL,
    since TIMESTAMPTZ NOT NULL,
    PRIMARY KEY (plan_id, subject)
);

-- The names are copied, because the inventory can change after the plan, and a plan can compare
-- revisions of an inventory that isn't stored here. An application has the `parent_id` of the
-- target whose agent planned it.
CREATE TABLE deployment_plan_target (
    id UUID PRIMARY KEY DEFAULT gen_random_uuid(),
    plan_id UUID NOT NULL REFERENCES deployment_plan(id) ON DELETE CASCADE,
    environment_id UUID NOT NULL,
    resource_id UUID NOT NULL,
    environment_name TEXT COLLATE "C" NOT NULL,
    resource_name TEXT COLLATE "C" NOT NULL,
    resource_identifier TEXT COLLATE "C" NOT NULL,
    change TEXT NOT NULL DEFAULT '',
    parent_id UUID,
    cluster TEXT NOT NULL DEFAULT '',
    deployment TEXT NOT NULL DEFAULT '',
    is_base_config BOOLEAN NOT NULL DEFAULT FALSE,
    -- The step `conclude` adds the targets of later rounds, which can replace some of the first.
    -- Those keep their rows, because a retry starts from the first round.
    is_first_round BOOLEAN NOT NULL DEFAULT TRUE,
    is_replaced BOOLEAN NOT NULL DEFAULT FALSE
);
CREATE INDEX deployment_plan_target_plan ON deployment_plan_target (plan_id);

-- One row per kind. The anchor row (id = invocation_id, position = 0) is the invocation and its
-- first kind. The columns from `agent_id` to `completed_at`, and the last two, apply to that row
-- only. `place` orders the invocations of a target. `current` is NULL until the agent has returned
-- results. An application has no `agent_context`: it shares that of the invocation `parent_id`.
CREATE TABLE deployment_plan_target_result (
    id UUID PRIMARY KEY DEFAULT gen_random_uuid(),
    target_id UUID NOT NULL REFERENCES deployment_plan_target(id) ON DELETE CASCADE,
    plan_id UUID NOT NULL,
    invocation_id UUID NOT NULL,
    place INTEGER NOT NULL DEFAULT 0,
    position INTEGER NOT NULL DEFAULT 0,
    agent_id TEXT NOT NULL DEFAULT '',
    agent_name TEXT NOT NULL DEFAULT '',
    agent_type TEXT NOT NULL DEFAULT '',
    agent_context JSON,
    parent_id UUID,
    agent_state JSON,
    timeout_after INTERVAL,
    attempts INTEGER NOT NULL DEFAULT 0,
    reason TEXT NOT NULL DEFAULT '',
    message TEXT NOT NULL DEFAULT '',
    started_at TIMESTAMPTZ,
    completed_at TIMESTAMPTZ,
    kind TEXT NOT NULL DEFAULT '',
    status TEXT NOT NULL DEFAULT 'computing',
    has_changes BOOLEAN,
    content_hash TEXT NOT NULL DEFAULT '',
    plan_key_id TEXT NOT NULL DEFAULT '',
    approval TEXT NOT NULL DEFAULT '',
    current TEXT,
    proposed TEXT,
    diff TEXT,
    additions BIGINT NOT NULL DEFAULT 0,
    deletions BIGINT NOT NULL DEFAULT 0,
    suppressed BIGINT NOT NULL DEFAULT 0,
    resources JSON,
    fields JSON,
    findings JSON,
    resource_texts JSON,
    policy_sides JSON,
    agent_evidence JSON NOT NULL DEFAULT '{}',
    -- The attempts that have failed since the agent last responded.
    failures INTEGER NOT NULL DEFAULT 0
) WITH (fillfactor = 80);
CREATE INDEX deployment_plan_target_result_plan ON deployment_plan_target_result (plan_id);
CREATE INDEX deployment_plan_target_result_target ON deployment_plan_target_result (target_id);
CREATE INDEX deployment_plan_target_result_extra
    ON deployment_plan_target_result (invocation_id) WHERE position > 0;
CREATE INDEX deployment_plan_target_result_open
    ON deployment_plan_target_result (plan_id) WHERE status = 'computing';

-- Violations belong to the anchor row (Ctrlplane's RFC 0013, "Validation").
CREATE TABLE deployment_plan_target_result_validation (
    id UUID PRIMARY KEY DEFAULT gen_random_uuid(),
    result_id UUID NOT NULL REFERENCES deployment_plan_target_result(id) ON DELETE CASCADE,
    position INTEGER NOT NULL,
    policy TEXT NOT NULL,
    rule TEXT NOT NULL,
    status TEXT NOT NULL,
    body JSON NOT NULL,
    created_at TIMESTAMPTZ NOT NULL,
    UNIQUE (result_id, position)
);

-- The append-only audit log of overrides. Rows outlive their plan, so they have no foreign key to
-- it, and `subject` describes the denial.
CREATE TABLE deployment_plan_override (
    id UUID PRIMARY KEY DEFAULT gen_random_uuid(),
    workspace_id UUID NOT NULL REFERENCES workspace(id) ON DELETE CASCADE,
    deployment_id UUID NOT NULL,
    plan_id UUID NOT NULL,
    target_id UUID,
    policy TEXT NOT NULL,
    rule TEXT NOT NULL,
    person TEXT NOT NULL,
    token_id UUID NOT NULL,
    reason TEXT NOT NULL,
    subject JSON NOT NULL,
    created_at TIMESTAMPTZ NOT NULL
);
CREATE INDEX deployment_plan_override_plan ON deployment_plan_override (plan_id);
CREATE INDEX deployment_plan_override_workspace
    ON deployment_plan_override (workspace_id, created_at);

-- One row for each denial that an override covers in a plan, which may be a later plan than the
-- override's own. Rows outlive a superseded plan, so they have no foreign key to it.
CREATE TABLE overridden_denial (
    plan_id UUID NOT NULL,
    target_id UUID NOT NULL,
    override_id UUID NOT NULL REFERENCES deployment_plan_override(id) ON DELETE CASCADE,
    pull_request_key TEXT COLLATE "C" NOT NULL,
    head TEXT COLLATE "C" NOT NULL,
    denial_digest TEXT COLLATE "C" NOT NULL,
    content_digest TEXT COLLATE "C" NOT NULL,
    expires_at TIMESTAMPTZ NOT NULL,
    PRIMARY KEY (plan_id, target_id, override_id, denial_digest)
);
CREATE INDEX overridden_denial_pull_request ON overridden_denial (pull_request_key);
CREATE INDEX overridden_denial_override ON overridden_denial (override_id);
CREATE INDEX overridden_denial_expiry ON overridden_denial (expires_at);

-- One row per rate limit: the time of the next call, and the end of a pause. Unlogged, because
-- losing the rows in a crash only allows one burst of calls.
CREATE UNLOGGED TABLE rate_budget (
    name TEXT COLLATE "C" PRIMARY KEY,
    next_at TIMESTAMPTZ NOT NULL,
    held_until TIMESTAMPTZ NOT NULL DEFAULT '-infinity'
);

-- Lets each worker check that it has the same secret key as the others.
CREATE TABLE installation (
    is_only BOOLEAN PRIMARY KEY DEFAULT TRUE CHECK (is_only),
    key_id TEXT NOT NULL
);

-- Comments and checks on GitHub. Rows outlive their plans, so they have no foreign key to them.
-- pr_number is 0 for a commit without a pull request. Only then is the commit part of the key.
-- For the webhook's comment and check, deployment_id is the id of the workspace.

CREATE TABLE github_thread (
    deployment_id UUID NOT NULL,
    owner TEXT COLLATE "C" NOT NULL,
    repo TEXT COLLATE "C" NOT NULL,
    pr_number INTEGER NOT NULL,
    at_commit TEXT COLLATE "C" NOT NULL,
    plan_id UUID NOT NULL,
    plan_created_at TIMESTAMPTZ NOT NULL,
    comment_id BIGINT,
    comment_digest TEXT NOT NULL DEFAULT '',
    held_by TEXT NOT NULL DEFAULT '',
    held_until TIMESTAMPTZ NOT NULL DEFAULT '-infinity',
    touched_at TIMESTAMPTZ NOT NULL DEFAULT now(),
    -- The pull request's head when `plan_id` was first reported. The plan itself can be for the
    -- merge commit.
    head TEXT COLLATE "C" NOT NULL DEFAULT '',
    PRIMARY KEY (owner, repo, pr_number, at_commit, deployment_id)
);
CREATE INDEX github_thread_touched ON github_thread (touched_at);

CREATE TABLE github_check (
    deployment_id UUID NOT NULL,
    owner TEXT COLLATE "C" NOT NULL,
    repo TEXT COLLATE "C" NOT NULL,
    pr_number INTEGER NOT NULL,
    commit TEXT COLLATE "C" NOT NULL,
    external_id TEXT COLLATE "C" NOT NULL,
    plan_id UUID NOT NULL,
    plan_created_at TIMESTAMPTZ NOT NULL,
    name TEXT NOT NULL DEFAULT '',
    check_id BIGINT,
    digest TEXT NOT NULL DEFAULT '',
    is_open BOOLEAN NOT NULL DEFAULT false,
    touched_at TIMESTAMPTZ NOT NULL DEFAULT now(),
    PRIMARY KEY (owner, repo, commit, deployment_id, external_id)
);
CREATE INDEX github_check_open ON github_check (deployment_id, owner, repo, pr_number)
    WHERE is_open;
CREATE INDEX github_check_touched ON github_check (touched_at);

-- One row per webhook delivery, identified by its id and by its signed body. `event` is cleared
-- after processing. The row stays, so that replays are detected.
CREATE TABLE github_delivery (
    position BIGINT GENERATED ALWAYS AS IDENTITY,
    id TEXT COLLATE "C" PRIMARY KEY,
    digest TEXT COLLATE "C" NOT NULL UNIQUE,
    subject TEXT COLLATE "C" NOT NULL,
    event JSON,
    received_at TIMESTAMPTZ NOT NULL
);
CREATE INDEX github_delivery_pending
    ON github_delivery (subject, position) WHERE event IS NOT NULL;
CREATE INDEX github_delivery_received ON github_delivery (received_at);

-- The latest known state of a pull request.
CREATE TABLE pull_request (
    subject TEXT COLLATE "C" PRIMARY KEY,
    body JSON NOT NULL,
    saved_at TIMESTAMPTZ NOT NULL,
    -- The workspace whose home page lists the pull request. NULL once it's closed.
    listed_in UUID
);
CREATE INDEX pull_request_saved ON pull_request (saved_at);
CREATE INDEX pull_request_listed ON pull_request (listed_in) WHERE listed_in IS NOT NULL;

-- The plan results of a pull request's last two heads, by supersede key. Rows outlive their plans,
-- so they have no foreign key to them.
CREATE TABLE planned_push (
    supersedes_key TEXT COLLATE "C" PRIMARY KEY,
    deployment_id UUID NOT NULL REFERENCES deployment(id) ON DELETE CASCADE,
    commits JSON NOT NULL,
    saved_at TIMESTAMPTZ NOT NULL DEFAULT now()
);
CREATE INDEX planned_push_saved ON planned_push (saved_at);

-- A row with is_code is a one-time code, which can only be exchanged for a session.
CREATE TABLE browser_session (
    digest TEXT PRIMARY KEY,
    token_id UUID REFERENCES token ON DELETE CASCADE,
    identity JSON,
    expires_at TIMESTAMPTZ NOT NULL,
    is_code BOOLEAN NOT NULL,
    CHECK (num_nonnulls(token_id, identity) = 1)
);
CREATE INDEX browser_session_token ON browser_session (token_id);

-- The change groups that each person has marked as reviewed.
CREATE TABLE reviewed_edit (
    deployment_id UUID NOT NULL REFERENCES deployment ON DELETE CASCADE,
    person TEXT NOT NULL,
    digest TEXT NOT NULL,
    reviewed_at TIMESTAMPTZ NOT NULL DEFAULT now(),
    PRIMARY KEY (deployment_id, person, digest)
);

-- pgqueuer runs the highest priority first. Webhooks and reports have 1. Any other job has minus the
-- second in which it's due, so the longer it has waited, the fewer jobs can overtake it.
CREATE FUNCTION foretell_priority(step TEXT, due TIMESTAMPTZ) RETURNS INTEGER
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN step IN ('pull_request', 'report') THEN 1
        ELSE date_part('epoch', TIMESTAMPTZ '2025-01-01 00:00Z' - due)::integer END
$$;
