/** Runs librdkafka through Python's confluent-kafka, one process per job. Its tests are skipped if it is missing. */
import { spawn } from 'node:child_process';
import { fileURLToPath } from 'node:url';

const SCRIPT = fileURLToPath(new URL('./librdkafka.py', import.meta.url));

/** Runs a job and returns the JSON values that it printed. */
export async function runLibrdkafka(job: object): Promise<unknown[]> {
  const child = spawn('python3', [SCRIPT], { stdio: ['pipe', 'pipe', 'pipe'], timeout: 600_000 });
  const out: Buffer[] = [];
  const errors: Buffer[] = [];
  child.stdout.on('data', (chunk: Buffer) => out.push(chunk));
  child.stderr.on('data', (chunk: Buffer) => errors.push(chunk));
  child.stdin.end(JSON.stringify(job));
  const code = await new Promise<number | null>((resolve, reject) => {
    child.on('error', reject);
    child.on('close', resolve);
  });
  if (code !== 0) throw new Error(`librdkafka ended with ${code}:\n${Buffer.concat(errors)}`);
  const lines = Buffer.concat(out).toString().split('\n');
  return lines.filter((line) => line !== '').map((line): unknown => JSON.parse(line));
}
