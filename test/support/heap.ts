/** A heap account for tests that do not fill it. */
import { HeapAccount } from '../../src/model/budgets/heap-account.ts';
import { GIB } from '../../src/model/limits.ts';

export const largeHeap = () => new HeapAccount({ heapBytes: GIB, accountBytes: GIB });
