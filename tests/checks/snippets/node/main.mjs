// Submits the claims that the arguments name, with the manual's Node function.
import { randomUUID } from "node:crypto";
import pg from "pg";

// snippet: node

// With one connection, a client that is not released, or is left in its transaction, fails the next claim.
const pool = new pg.Pool({ max: 1, connectionTimeoutMillis: 30_000 });
for (const id of process.argv.slice(2)) {
  await submitClaim(pool, id, "1250.50", "USD").catch((error) => console.log(`failed ${id}: ${error}`));
}
await pool.end();
