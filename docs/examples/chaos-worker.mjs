/** A queue worker for `callboard chaos`. With --ack-early it acknowledges before it does its work, which loses messages. */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'callboard';

const acksEarly = process.argv.includes('--ack-early');
const client = await connect();

async function work(message) {
  await sleep(500); // stands for a call to another service
  console.log(`processed ${message.text()}`);
}

// A message is acknowledged after its handler has returned.
await client.queue({ queue: 'work', topics: process.env.CHAOS_TOPIC }).run(
  async (message) => {
    const done = work(message);
    if (!acksEarly) await done;
  },
  { concurrency: 200 },
);
