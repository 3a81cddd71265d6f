#!/bin/sh
# Records a visit, and answers with the number of visits.
PGPASSWORD=$(cat /run/secrets/db-password)
export PGPASSWORD PGHOST=db PGUSER=postgres PGCONNECT_TIMEOUT=3
if visits=$(psql -qAtc 'SET client_min_messages = warning;
	CREATE TABLE IF NOT EXISTS visits (at timestamptz DEFAULT now());
	INSERT INTO visits DEFAULT VALUES;
	SELECT count(*) FROM visits'); then
	printf 'Content-Type: text/plain\r\n\r\nHello, visitor %s\n' "$visits"
else
	printf 'Status: 503 Service Unavailable\r\n\r\n'
fi
