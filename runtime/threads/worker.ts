/** Entry point of a shard worker. Installs the fast module resolver before it loads the shard's code. */
import { repairJsonParse } from '../json-parse.ts';
import { installModuleResolver } from '../module-resolver.ts';
import { keepCompiled } from './v8-tuning.ts';

installModuleResolver();
repairJsonParse();
await import('./shard-worker.ts');
keepCompiled();
