/** Prepares a half message on the given server and topic, and is killed before it can commit. */
import { connect } from '../../../src/client/index.ts';

const [server = '', topic = ''] = process.argv.slice(2);
const client = await connect({ server });
await client.halfMessages({ group: topic, check: () => 'unknown' }).prepare({ topic, key: 'A-17', value: 'paid' });
process.kill(process.pid, 'SIGKILL');
