/** Worst-case estimates of the heap that connections and their requests use. */
import { KIB } from '../src/model/limits.ts';

/** Cost of a connection: its actor, socket, protocol session and a few in-flight requests. */
export const CONNECTION_BYTES = 10 * KIB;
/** Cost of one partition in a fetch session, including its watch at the partition actor. */
export const FETCH_PARTITION_BYTES = 2 * KIB;
/** Cost of one in-flight partition request, at both sender and receiver. */
export const PARTITION_REQUEST_BYTES = KIB;
