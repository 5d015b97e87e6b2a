/**
 * An expression for the name of a function or operator that a role other than a superuser has in one
 * of `schemas`, or null. An extension's script that has them in its search path could call it: see
 * "Security Considerations for Extensions" in PostgreSQL's manual.
 * @param schemas SQL for a list of OIDs
 */
export const foreignCodeIn = (schemas: string): string => `(select min(code.name::text) from (
    select proname, pronamespace, proowner from pg_proc where prorettype <> 'trigger'::regtype
    union all select oprname, oprnamespace, oprowner from pg_operator) as code(name, schema, owner)
  join pg_roles r on r.oid = owner where code.schema in (${schemas}) and not rolsuper)`;
