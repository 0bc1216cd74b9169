/** The first file of a worker thread: all that the next one imports is found the fast way, and taken from what an earlier start has compiled. */
import { enableCompileCache } from 'node:module';
import { findNearbyFaster } from '../module-resolver.ts';
import { keepCompiled } from './v8-tuning.ts';

enableCompileCache();
findNearbyFaster();
await import('./shard-worker.ts');
keepCompiled();
