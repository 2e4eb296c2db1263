-- The next functions check a body, so that a mistake fails the caller's transaction. Carillon checks the rest.

CREATE OR REPLACE FUNCTION carillon.invalid(field text, value jsonb, expected text) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    shown text := coalesce(value::text, '(unset)');
BEGIN
    IF length(shown) > 60 THEN
        shown := left(shown, 60) || '...';
    END IF;
    RAISE invalid_parameter_value USING MESSAGE = 'carillon: invalid ' || field || ' ' || shown || ': expected ' || expected;
END
$$;

-- known_fields describes the fields of a body. It is generated from Carillon's contract.
CREATE OR REPLACE FUNCTION carillon.known_fields() RETURNS jsonb
LANGUAGE sql IMMUTABLE AS $$ SELECT '{
{{.Fields}}
}'::jsonb $$;

-- camel_case spells max_attempts and max-attempts as maxAttempts.
CREATE OR REPLACE FUNCTION carillon.camel_case(name text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT string_agg(CASE WHEN n = 1 THEN word ELSE upper(left(word, 1) COLLATE "C") || substr(word, 2) END, '' ORDER BY n)
    FROM regexp_split_to_table(btrim(name, '_-'), '[_-]+') WITH ORDINALITY AS words (word, n)
$$;

-- seconds reads a duration as Carillon does. It is NULL for a text that is none.
CREATE OR REPLACE FUNCTION carillon.seconds(content text) RETURNS numeric
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    units constant jsonb := '{{.Units}}';
    parts text[];
    total numeric;
BEGIN
    IF content ~ '^[0-9]+[smhdw]$' THEN -- the usual case, without the slow patterns
        RETURN left(content, -1)::numeric * (units -> right(content, 1))::numeric;
    ELSIF content !~ {{.DurationPattern}} THEN
        RETURN NULL;
    END IF;
    content := btrim(content, E' \t\r\n');
    IF content ~ ':' THEN
        parts := regexp_match(content, '^(?:(-?\d+) days?,? \+?|[+-]?(?:(\d+)\.)?)(\d+):([0-5]\d):([0-5]\d(?:\.\d+)?)$');
        total := coalesce(parts[2]::numeric, 0) * 86400 + parts[3]::numeric * 3600 + parts[4]::numeric * 60 + parts[5]::numeric;
        IF parts[1] IS NOT NULL THEN -- the sign is that of the days alone
            RETURN parts[1]::numeric * 86400 + total;
        END IF;
    ELSIF content ~* 'p' THEN
        parts := regexp_match(upper(replace(content, ',', '.')),
            replace('^[+-]?P(?:#Y)?(?:#M)?(?:#W)?(?:#D)?(?:T(?:#H)?(?:#M)?(?:#S)?)?$', '#', '(-?\d+(?:\.\d+)?)'));
        IF concat(parts[1], parts[2]) !~ '[1-9]' AND content !~* 't$' THEN
            SELECT sum(number::numeric * unit) INTO total
            FROM unnest(parts, '{0, 0, 604800, 86400, 3600, 60, 1}'::numeric[]) AS terms (number, unit);
        END IF;
    ELSIF content !~ '\.[0-9]*\.|(^|[^0-9])\.([^0-9]|$)' THEN -- each number has a digit, and at most one point
        SELECT sum(term[1]::numeric * coalesce(units ->> term[2], '1e-6')::numeric) INTO total -- units lacks the Greek mu
        FROM regexp_matches(content, '([0-9.]+) *([^0-9. ]*)', 'g') AS term;
    END IF;
    RETURN CASE WHEN starts_with(content, '-') THEN -total ELSE total END;
END
$$;

-- respell turns an interval, as PostgreSQL prints it in this session, into a duration or a period. It is NULL if it cannot.
CREATE OR REPLACE FUNCTION carillon.respell(kind text, content text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    span interval;
    months numeric;
BEGIN
    span := content::interval;
    months := extract(year FROM span) * 12 + extract(month FROM span);
    RETURN to_jsonb(CASE
        WHEN span::text <> content THEN NULL
        WHEN kind = 'duration' AND months = 0 THEN trim_scale(extract(epoch FROM span)::numeric) || 's'
        WHEN kind = 'period' AND span = date_trunc('month', span) THEN months || 'mo'
        WHEN kind = 'period' AND span = date_trunc('day', span) AND months = 0 THEN extract(day FROM span) || 'd'
    END);
EXCEPTION WHEN data_exception THEN
    RETURN NULL;
END
$$;

-- is_timestamp checks a timestamp, except for its zone.
CREATE OR REPLACE FUNCTION carillon.is_timestamp(content text) RETURNS boolean
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    day integer;
    month date;
BEGIN
    content := btrim(content, E' \t\r\n');
    IF content ~ '^[0-9]{4}-(0[1-9]|1[0-2])-[0-9]{2}' THEN
        -- PostgreSQL has no year 0, and the calendar repeats after 400 years.
        month := make_date(left(content, 4)::integer + 400, substr(content, 6, 2)::integer, 1);
        day := substr(content, 9, 2);
        RETURN extract(day FROM month + (day - 1)) = day
            AND substr(content, 12) !~ '^(2[4-9]|[3-9][0-9]|[0-9]+:[6-9]|[0-9]+:[0-9]+:[6-9])';
    ELSIF content ~ '^[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][+-]?[0-9]+)?$' THEN -- now, or Unix seconds or milliseconds
        RETURN content::numeric = 0 OR content::numeric BETWEEN 1e9 AND 1e11 OR content::numeric BETWEEN 1e12 AND 1e14;
    END IF;
    RETURN content !~ ':' AND carillon.seconds(content) IS NOT NULL;
END
$$;

-- expectation says what is expected of a value that does not suit its field. It is NULL for a value that does.
CREATE OR REPLACE FUNCTION carillon.expectation(field jsonb, value jsonb) RETURNS text
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    type text := jsonb_typeof(value);
    content text := value #>> '{}';
    low numeric := field -> 'min';
    high numeric := field -> 'max';
    millis numeric;
BEGIN
    CASE field ->> 'kind'
    WHEN 'text' THEN
        IF type <> 'string' THEN
            RETURN 'a text in quotes';
        ELSIF octet_length(convert_to(content, 'UTF8')) NOT BETWEEN coalesce(low, 0) AND high THEN
            RETURN coalesce(low || ' to ', 'at most ') || high || ' bytes';
        END IF;
    WHEN 'duration' THEN
        millis := carillon.seconds(content) * 1000;
        IF millis IS NULL THEN
            RETURN 'a duration such as 180s, 1500ms, 30m, 1h30m, 2d, 1w, PT5M or 0:05:00, without months and years';
        ELSIF millis < 0 AND millis > -1000 AND field ->> 'path' = 'timer.delay' THEN
            NULL; -- a deadline that has just passed
        ELSIF millis < 0 THEN
            RETURN 'a duration that is not negative';
        ELSIF millis NOT BETWEEN coalesce(low, 0) AND high THEN
            RETURN field ->> 'range';
        END IF;
    WHEN 'period' THEN
        IF content !~* '^\s*(0*[1-9][0-9]* ?(d|days?|w|weeks?|mo|months?|y|years?)|p0*[1-9][0-9]*[dwmy])\s*$' THEN
            RETURN 'whole days, weeks, months or years, such as 3d, 2w, 1mo or 1y';
        END IF;
    WHEN 'timestamp' THEN
        IF NOT carillon.is_timestamp(content) THEN
            RETURN 'a time such as 2030-01-31T08:00:00Z, "2030-01-31 08:00 Europe/Berlin", Unix seconds, or 2h from now';
        END IF;
    WHEN 'json' THEN
        NULL; -- read_body checks its size
    WHEN 'request ID' THEN
        IF content <> '' THEN
            RETURN 'none, because the outbox gives each operation its own';
        END IF;
    WHEN 'base64' THEN
        IF content !~ '^[A-Za-z0-9+/_=\s-]*$' OR length(translate(content, E'= \t\r\n', '')) * 3 / 4 > high THEN
            RETURN 'base64 of at most ' || high || ' bytes; a text goes into the field text';
        END IF;
    WHEN 'url' THEN
        IF content !~* '^https?://.' OR octet_length(convert_to(content, 'UTF8')) > high THEN
            RETURN 'an http or https URL of at most ' || high || ' bytes';
        END IF;
    WHEN 'integer', 'number' THEN
        IF content !~ '^-?[0-9]+(\.[0-9]+)?([eE][+-]?[0-9]+)?$' THEN
            RETURN 'a number';
        ELSIF content::numeric NOT BETWEEN low AND high THEN
            RETURN low || ' to ' || high;
        ELSIF field ->> 'kind' = 'integer' AND content::numeric <> trunc(content::numeric) THEN
            RETURN 'a whole number';
        END IF;
    WHEN 'boolean' THEN
        IF type <> 'boolean' THEN
            RETURN 'true or false';
        END IF;
    WHEN 'choice' THEN
        IF type <> 'number'
            AND carillon.choice(field, value) <> ALL (string_to_array(field ->> 'of', ', ') || '{unspecified}') THEN
            RETURN 'one of ' || (field ->> 'of');
        END IF;
    WHEN 'map' THEN
        IF type <> 'object'
            OR jsonb_path_exists(value, 'strict $.keyvalue() ? (@.key == "" || @.value.type() != "string")') THEN
            RETURN 'an object of texts, such as {"customer": "7"}';
        END IF;
    WHEN 'days' THEN
        IF type NOT IN ('string', 'array') THEN
            RETURN 'a text or a list of texts';
        END IF;
    WHEN 'object' THEN
        IF type <> 'object' THEN
            RETURN 'an object';
        END IF;
    ELSE
        NULL;
    END CASE;
    RETURN NULL;
END
$$;

-- choice spells at-most-once and GUARANTEE_AT_MOST_ONCE as at_most_once.
CREATE OR REPLACE FUNCTION carillon.choice(field jsonb, value jsonb) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT regexp_replace(lower(replace(value #>> '{}', '-', '_') COLLATE "C"), '^' || (field ->> 'prefix'), '')
$$;

-- read_fields checks each field of an object, and adds it to the fields under its path in the contract: "in" as timer.delay.
-- respelled has the fields of the object that Carillon must get in another spelling, or is NULL.
CREATE OR REPLACE FUNCTION carillon.read_fields(INOUT fields jsonb, object jsonb, prefix text, OUT respelled jsonb)
LANGUAGE plpgsql AS $$
DECLARE
    name text;
    value jsonb;
    field jsonb;
    expected text;
    spelling jsonb;
    nested record;
BEGIN
    FOR name, value IN SELECT * FROM jsonb_each(object) LOOP
        CONTINUE WHEN value = 'null';
        field := carillon.known_fields() -> (prefix || name);
        IF field IS NULL THEN
            field := carillon.known_fields() -> (prefix || carillon.camel_case(name));
        END IF;
        IF field IS NULL THEN
            SELECT string_agg(substr(known, length(prefix) + 1), ', ' ORDER BY known) INTO expected
            FROM jsonb_object_keys(carillon.known_fields()) AS known
            WHERE starts_with(known, prefix) AND strpos(substr(known, length(prefix) + 1), '.') = 0;
            PERFORM carillon.invalid('field', to_jsonb(prefix || name), 'one of ' || expected);
        END IF;
        expected := carillon.expectation(field, value);
        IF expected IS NOT NULL AND field ->> 'kind' IN ('duration', 'period') THEN
            spelling := carillon.respell(field ->> 'kind', value #>> '{}');
            IF spelling IS NOT NULL THEN
                expected := carillon.expectation(field, spelling);
                respelled := coalesce(respelled, '{}') || jsonb_build_object(name, spelling);
            END IF;
        END IF;
        IF expected IS NULL AND fields -> (field ->> 'path') <> value THEN
            SELECT 'only one value for ' || string_agg(known, ' and ' ORDER BY known) INTO expected
            FROM jsonb_each(carillon.known_fields()) AS synonyms (known, description)
            WHERE description -> 'path' = field -> 'path';
        ELSIF expected IS NULL AND field ->> 'kind' = 'timestamp' AND value #>> '{}' ~ '^[0-9-]{10}([T ][0-9:.]*)?$'
            AND value #>> '{}' ~ '-' AND (prefix <> '' OR object ->> 'zone' IS NULL) THEN
            expected := 'a time with its zone, such as a timestamptz, 2030-01-31T08:00:00Z or "2030-01-31 08:00 Europe/Berlin"';
        END IF;
        IF expected IS NOT NULL THEN
            PERFORM carillon.invalid(prefix || name, value, expected);
        END IF;
        IF field ->> 'kind' = 'object' THEN
            nested := carillon.read_fields(fields, value, prefix || carillon.camel_case(name) || '.');
            fields := nested.fields;
            IF nested.respelled IS NOT NULL THEN
                respelled := coalesce(respelled, '{}') || jsonb_build_object(name, value || nested.respelled);
            END IF;
        END IF;
        fields := jsonb_set(fields, ARRAY[field ->> 'path'], value);
    END LOOP;
END
$$;

-- read_body parses a body, and checks the sizes that depend on how it was written.
CREATE OR REPLACE FUNCTION carillon.read_body(body text) RETURNS jsonb
LANGUAGE plpgsql AS $$
DECLARE
    object jsonb;
BEGIN
    IF octet_length(convert_to(body, 'UTF8')) > {{.MaxBodyBytes}} THEN
        PERFORM carillon.invalid('body', to_jsonb(body), 'at most {{.MaxBodyBytes}} bytes');
    END IF;
    -- A payload may have characters that jsonb cannot hold: NUL, and those that the database's encoding lacks. They are
    -- replaced for the checks only.
    IF getdatabaseencoding() <> 'UTF8' THEN
        body := regexp_replace(body, '\\u(?!00[0-7])[0-9a-fA-F]{4}', '\\u0020', 'g');
    END IF;
    body := replace(body, '\u0000', '\u0020');
    object := body;
    IF jsonb_typeof(object) IS DISTINCT FROM 'object' THEN
        PERFORM carillon.invalid('body', object, 'a JSON object such as {"in": "30m", "queue": "orders"}');
    END IF;
    IF object -> 'json' IS NOT NULL
        AND octet_length(convert_to((body::json -> 'json')::text, 'UTF8')) > {{.MaxPayloadBytes}} THEN
        PERFORM carillon.invalid('json', object -> 'json', 'at most {{.MaxPayloadBytes}} bytes, with its spaces');
    END IF;
    RETURN object;
END
$$;

-- check_timer checks what concerns several fields, and returns the fields.
CREATE OR REPLACE FUNCTION carillon.check_timer(fields jsonb, operation text) RETURNS jsonb
LANGUAGE plpgsql AS $$
DECLARE
    if_exists text := carillon.choice(carillon.known_fields() -> 'ifExists', fields -> 'ifExists');
    touches boolean := operation = 'touch' OR coalesce(if_exists IN ('touch', '4'), false);
    rules integer := num_nonnulls(
        fields -> 'timer.repeat.every', fields -> 'timer.repeat.cron', fields -> 'timer.repeat.period');
    times integer := num_nonnulls(
        fields -> 'timer.delay', coalesce(fields -> 'timer.due', nullif(fields -> 'timer.local', '""')));
    attribute_bytes bigint;
BEGIN
    IF num_nonnulls(fields -> 'timer.queue', fields -> 'timer.webhook') <> 1 THEN
        PERFORM carillon.invalid('queue', fields -> 'timer.queue', 'either a queue or a webhook');
    ELSIF times > 1 THEN
        PERFORM carillon.invalid('in', fields -> 'timer.delay', 'only one of in and at');
    ELSIF times + rules = 0 THEN
        PERFORM carillon.invalid('in', NULL, 'one of in, at, every, cron and period');
    ELSIF rules > 1 THEN
        PERFORM carillon.invalid(CASE WHEN fields -> 'timer.repeat.cron' IS NULL THEN 'period' ELSE 'cron' END,
            coalesce(fields -> 'timer.repeat.cron', fields -> 'timer.repeat.period'), 'only one of every, cron and period');
    ELSIF fields -> 'plan' = 'true' THEN
        PERFORM carillon.invalid('plan', 'true', 'no plan, because the outbox returns no answer');
    ELSIF operation = 'touch' AND if_exists NOT IN ('touch', '4') THEN
        PERFORM carillon.invalid('ifExists', fields -> 'ifExists', 'no ifExists in a touch');
    ELSIF touches AND rules > 0 THEN
        PERFORM carillon.invalid('rule',
            coalesce(fields -> 'timer.repeat.every', fields -> 'timer.repeat.cron', fields -> 'timer.repeat.period'),
            'a touch with in, and without every, cron or period');
    ELSIF touches AND fields -> 'timer.delay' IS NULL THEN
        PERFORM carillon.invalid('at', coalesce(fields -> 'timer.due', fields -> 'timer.local'), 'a touch with in');
    ELSIF touches AND fields -> 'timer.expiry' IS NOT NULL THEN
        PERFORM carillon.invalid('expires', fields -> 'timer.expiry', 'no expiry in a touch');
    ELSIF touches AND fields -> 'timer.window' IS NOT NULL THEN
        PERFORM carillon.invalid('window', fields -> 'timer.window', 'no window in a touch');
    ELSIF NOT touches AND (num_nonnulls(fields -> 'maxWait', fields -> 'slack') > 0 OR fields -> 'keepFirst' = 'true') THEN
        PERFORM carillon.invalid('ifExists', fields -> 'ifExists', 'a touch, because of maxWait, slack or keepFirst');
    ELSIF if_exists = 'apply' AND rules = 0 THEN
        PERFORM carillon.invalid('ifExists', fields -> 'ifExists', 'every, cron or period in an apply');
    END IF;
    IF num_nonnulls(fields -> 'timer.headers', fields -> 'timer.labels') > 0 THEN
        SELECT sum(octet_length(convert_to(key || value, 'UTF8'))) INTO attribute_bytes
        FROM (SELECT * FROM jsonb_each_text(fields -> 'timer.headers')
              UNION ALL SELECT * FROM jsonb_each_text(fields -> 'timer.labels')) AS pairs;
        IF attribute_bytes > {{.MaxAttributeBytes}} THEN
            PERFORM carillon.invalid('size of headers and labels', to_jsonb(attribute_bytes),
                'at most {{.MaxAttributeBytes}} bytes');
        END IF;
    END IF;
    RETURN fields;
END
$$;
