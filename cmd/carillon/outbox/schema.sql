-- The Carillon outbox, as printed by: carillon outbox --print-sql
--
-- It needs PostgreSQL 13 or later. Running it again keeps all rows and grants, and renews the functions. Run it again after
-- an upgrade of Carillon, so that the checks know the new fields of a timer.
--
-- Nobody but the owner has any access until you grant it:
--
--   GRANT USAGE ON SCHEMA carillon TO app, relay;
--   GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA carillon TO app;
--   GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA carillon TO relay;

-- The tables are created once. Even CREATE INDEX IF NOT EXISTS would wait for the open transactions, and make all calls
-- wait behind it.
DO $$
DECLARE
    callers_timeout text := current_setting('lock_timeout');
BEGIN
    PERFORM set_config('lock_timeout', '2s', true);
    IF to_regnamespace('carillon') IS NULL THEN
        CREATE SCHEMA carillon;
    END IF;
    IF to_regclass('carillon.settings') IS NULL THEN
        CREATE TABLE carillon.settings (
            only_row          boolean PRIMARY KEY DEFAULT true CHECK (only_row),
            version           integer NOT NULL, -- of the tables; a relay refuses a version that it does not know
            default_namespace text NOT NULL DEFAULT 'default'
        );
        INSERT INTO carillon.settings (version) VALUES ({{.Version}});

        -- The operations that have not reached Carillon yet.
        CREATE TABLE carillon.outbox (
            seq            bigint GENERATED ALWAYS AS IDENTITY, -- for one key, the order of the commits
            key            bigint NOT NULL,                     -- a hash of namespace and ID
            namespace      text NOT NULL,
            id             text NOT NULL,
            operation      text NOT NULL,                       -- schedule, touch or cancel
            body           text,
            created_at     timestamptz NOT NULL DEFAULT clock_timestamp(),
            transaction_id xid8 NOT NULL DEFAULT pg_current_xact_id(),
            request_id     uuid NOT NULL DEFAULT gen_random_uuid(),
            attempts       integer NOT NULL DEFAULT 0,
            retry_at       timestamptz,                         -- set while the row waits
            last_error     text,
            PRIMARY KEY (key, seq)
        ) WITH (
            autovacuum_vacuum_scale_factor = 0,
            autovacuum_vacuum_threshold = 10000,
            vacuum_truncate = false -- truncating would lock out the application for a moment
        );
        CREATE INDEX outbox_new ON carillon.outbox (seq) WHERE retry_at IS NULL;
        CREATE INDEX outbox_waiting ON carillon.outbox (namespace, retry_at) WHERE retry_at IS NOT NULL;
        CREATE INDEX outbox_cancels ON carillon.outbox (namespace, id, seq) WHERE operation = 'cancel';

        -- The operations that Carillon has refused. They stay until you delete them.
        CREATE TABLE carillon.refusals (
            request_id uuid PRIMARY KEY,
            namespace  text NOT NULL,
            id         text NOT NULL,
            operation  text NOT NULL,
            body       text,
            created_at timestamptz NOT NULL,
            refused_at timestamptz NOT NULL DEFAULT clock_timestamp(),
            reason     text NOT NULL, -- stable, such as INVALID_FIELD
            message    text NOT NULL
        );

        -- Which relay is active, and for which cluster.
        CREATE TABLE carillon.lease (
            only_row   boolean PRIMARY KEY DEFAULT true CHECK (only_row),
            holder     text NOT NULL DEFAULT '',
            expires_at timestamptz NOT NULL DEFAULT '-infinity'
        );
        INSERT INTO carillon.lease DEFAULT VALUES;
    END IF;
{{- if .Namespace}}
    UPDATE carillon.settings SET default_namespace = '{{.Namespace}}' WHERE default_namespace <> '{{.Namespace}}';
{{- end}}
    PERFORM set_config('lock_timeout', callers_timeout, true);
END
$$;

{{template "checks.sql" .}}
-- check_call returns the namespace and the body of a call as they are stored, or else what is wrong with the call.
CREATE OR REPLACE FUNCTION carillon.check_call(
    operation text, id text, INOUT body text, INOUT namespace text, OUT mistake text
) LANGUAGE plpgsql AS $$
DECLARE
    checked record;
    fields jsonb;
    detail text;
BEGIN
    IF id IS NULL OR octet_length(convert_to(id, 'UTF8')) NOT BETWEEN 1 AND {{.MaxNameBytes}} THEN
        PERFORM carillon.invalid('id', to_jsonb(id), '1 to {{.MaxNameBytes}} bytes');
    END IF;
    IF operation <> 'cancel' THEN
        checked := carillon.read_fields('{}', carillon.read_body(body), '');
        fields := carillon.check_timer(checked.fields, operation);
        -- A payload in JSON must stay as it was written. So respelled fields are appended: of two equal names, the last counts.
        IF checked.respelled IS NOT NULL THEN
            body := left(rtrim(body, E' \t\r\n'), -1) || ', ' || substr(checked.respelled::text, 2);
        END IF;
    END IF;
    IF fields ->> 'timer.id' <> id THEN
        PERFORM carillon.invalid('id', fields -> 'timer.id', 'no other ID in the body than in the call');
    END IF;
    IF fields ->> 'timer.namespace' <> nullif(namespace, '') THEN
        PERFORM carillon.invalid('namespace', fields -> 'timer.namespace', 'no other namespace in the body than in the call');
    END IF;
    namespace := coalesce(nullif(namespace, ''), nullif(fields ->> 'timer.namespace', ''));
    IF namespace IS NULL THEN
        SELECT default_namespace INTO STRICT namespace FROM carillon.settings;
    END IF;
    IF namespace !~ '{{.NamespacePattern}}' OR length(namespace) > {{.MaxNamespaceBytes}} THEN
        PERFORM carillon.invalid('namespace', to_jsonb(namespace), '1 to {{.MaxNamespaceBytes}} characters of a-z, 0-9 and -');
    END IF;
EXCEPTION -- nothing is written here, so this subtransaction needs no transaction ID
    WHEN invalid_parameter_value THEN
        mistake := SQLERRM;
    WHEN data_exception THEN
        GET STACKED DIAGNOSTICS detail = PG_EXCEPTION_DETAIL;
        mistake := 'carillon: invalid body: ' || SQLERRM || coalesce(': ' || nullif(detail, ''), '');
END
$$;

-- enqueue writes the row of an operation, or returns what is wrong with it. An error that is raised here would come with
-- many lines of context.
CREATE OR REPLACE FUNCTION carillon.enqueue(operation text, id text, body text, namespace text) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
    checked record := carillon.check_call(operation, id, body, namespace);
    key bigint;
BEGIN
    IF checked.mistake IS NOT NULL THEN
        RETURN checked.mistake;
    END IF;
    -- The lock lasts until the commit, and the row gets its number under the lock. So the numbers of one timer's rows are
    -- in the order of their commits.
    key := hashtextextended(checked.namespace || '/' || id, 0);
    PERFORM pg_advisory_xact_lock(key);
    INSERT INTO carillon.outbox (key, namespace, id, operation, body)
    VALUES (key, checked.namespace, id, operation, checked.body);
    RETURN NULL;
END
$$;

-- These are for the application. They run with their owner's rights, so a caller needs none on the tables.
{{range $operation := .Writes}}{{range $type := $.BodyTypes}}
CREATE OR REPLACE FUNCTION carillon.{{$operation}}(id text, body {{$type}}, namespace text DEFAULT NULL) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    mistake text := carillon.enqueue('{{$operation}}', id, body::text, namespace);
BEGIN
    IF mistake IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = mistake;
    END IF;
END
$$;
{{end}}{{end}}
CREATE OR REPLACE FUNCTION carillon.cancel(id text, namespace text DEFAULT NULL) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    mistake text := carillon.enqueue('cancel', id, NULL, namespace);
BEGIN
    IF mistake IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = mistake;
    END IF;
END
$$;

REVOKE ALL ON ALL FUNCTIONS IN SCHEMA carillon FROM PUBLIC;
