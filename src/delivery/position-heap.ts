/** A binary min-heap of queue positions, stored in a plain array. */

export function pushPosition(heap: number[], position: number): void {
  let at = heap.length;
  while (at > 0 && (heap[(at - 1) >> 1] as number) > position) {
    heap[at] = heap[(at - 1) >> 1] as number;
    at = (at - 1) >> 1;
  }
  heap[at] = position;
}

/** Removes `heap[0]`. */
export function popPosition(heap: number[]): void {
  const last = heap.pop() as number;
  if (heap.length === 0) return;
  let at = 0;
  for (let child = 1; child < heap.length; child = 2 * at + 1) {
    if (child + 1 < heap.length && (heap[child + 1] as number) < (heap[child] as number)) child++;
    if ((heap[child] as number) >= last) break;
    heap[at] = heap[child] as number;
    at = child;
  }
  heap[at] = last;
}
