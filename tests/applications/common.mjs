// What the applications share. test_applications.py sets DATABASE_URL, and kills the leader on request.
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'

export const url = process.env.DATABASE_URL

// The errors that a failover can cause. An application must repeat its operation after them.
const TRANSIENT = /NO_LEADER|NOT_LEADER|LEADERSHIP_LOST|OUTCOME_UNKNOWN|NODE_UNREACHABLE|STREAM_EXPIRED|SQLITE_BUSY|RESET|REFUSED|TIMEOUT|status:? 50[234]|WEBSOCKET|WebSocket|fetch failed|that began this transaction|was rolled back|leader/
const texts = (error) => (error ? `${error.code} ${error.message} ${texts(error.cause)}` : '')

export async function retrying(operation) {
  for (let attempt = 1; ; attempt++) {
    try {
      return await operation()
    } catch (error) {
      if (attempt === 100 || !TRANSIENT.test(texts(error))) throw error
      await sleep(100)
    }
  }
}

export async function killLeader() {
  console.log('kill the leader')
  await once(process.stdin, 'data')
  process.stdin.unref()
}

// Runs step(number) for each number below users * rounds, by concurrent users. The leader is killed halfway.
// A step can run more than once.
export async function concurrently(users, rounds, step) {
  await Promise.all(Array.from({ length: users }, async (_, user) => {
    for (let round = 0; round < rounds; round++) {
      if (user === 0 && round === rounds >> 1) await killLeader()
      await retrying(() => step(user * rounds + round))
    }
  }))
}
