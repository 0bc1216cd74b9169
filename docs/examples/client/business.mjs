/** Prints the messages of the business id "clicks", wherever an operator moves it. */
import { BusinessId, connect } from 'callboard';

const directory = await connect();
const clicks = new BusinessId(directory, 'clicks');
process.once('SIGINT', () => clicks.close());
await clicks.send({ value: 'hello' });
await clicks.consume({ group: 'report' }, (message) => console.log(message.text()));
await directory.close();
