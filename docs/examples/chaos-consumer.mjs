/** A consumer for `callboard chaos`. With --commit-early it commits before it does its work, which loses messages. */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'callboard';

const commitsEarly = process.argv.includes('--commit-early');
const client = await connect();
const consumer = client.consumer({
  group: 'example',
  topics: [process.env.CHAOS_TOPIC],
  from: 'begin',
  sessionMs: 3_000,
  autoCommitMs: 100,
});

async function work(message) {
  await sleep(1_000); // stands for a slow database write
  console.log(`processed ${message.text()}`);
}

// A message is committed after its handler has returned.
await consumer.run(
  async (message) => {
    const done = work(message);
    if (!commitsEarly) await done;
  },
  { concurrency: 500 },
);
