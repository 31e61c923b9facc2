// job — work that a dialog has started, and the way to cancel it.
//
// Work that stops without having changed anything throws an AbortError. In all other cases it ends as if it had not been canceled.

const TOO_LATE = 'It is too late to cancel this step. Waiting for its result…';

export class Job {
  #controller = new AbortController();
  #show;
  /** @type {() => boolean | Promise<boolean>} */
  #stop = () => false;

  /** @param {(text: string, share?: number) => void} show  share: how much is done, from 0 to 1 */
  constructor(show) {
    this.#show = show;
  }

  // Aborted as soon as the user cancels.
  get signal() { return this.#controller.signal; }

  /** @param {string} text @param {number} [share] */
  report(text, share) {
    if (!this.signal.aborted) this.#show(text, share);
  }

  /**
   * Begins a step, unless the job was canceled.
   * @param {() => boolean | Promise<boolean>} stop  called if it is canceled during this step; returns false if that is too late
   */
  step(stop = () => true) {
    this.signal.throwIfAborted();
    this.#stop = stop;
  }

  async cancel() {
    if (this.signal.aborted) return;
    this.#show('Canceling…');
    this.#controller.abort();
    if (!await this.#stop()) this.#show(TOO_LATE);
  }
}
