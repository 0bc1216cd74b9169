/** A producer process that sends a half message to the given port and topic, prints the result, and never decides. */
import { Remoting } from '../rocketmq-wire.ts';

const [port, topic = ''] = process.argv.slice(2);
const producer = await Remoting.open(Number(port));
process.stdout.write(String((await producer.send(topic, 'orphan', { TRAN_MSG: 'true' })).code));
