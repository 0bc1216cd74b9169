/** Entry point of a shard worker. Installs the fast module resolver before it loads the shard's code. */
import { findNearbyFaster } from '../module-resolver.ts';
import { keepCompiled } from './v8-tuning.ts';

findNearbyFaster();
await import('./shard-worker.ts');
keepCompiled();
