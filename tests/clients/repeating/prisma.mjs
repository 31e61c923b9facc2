// Prisma for the tables of test_repeating.py. Its client is generated in the current directory.
import { execFileSync } from 'node:child_process'
import { existsSync, symlinkSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'

const modules = process.env.RQ_MODULES
const require = createRequire(`${modules}/`)

function generatePrismaClient () {
  symlinkSync(modules, 'node_modules')
  writeFileSync('schema.prisma', `
    generator client {
      provider = "prisma-client-js"
      output = "./generated"
    }
    datasource db {
      provider = "sqlite"
    }
    model counter {
      n Int @id
    }
    model seen {
      id Int @id @default(autoincrement())
      n Int
    }
    model other {
      id Int @id
      n Int
    }`)
  // `generate` does not use the schema engine, but would download it.
  const env = { ...process.env, PRISMA_SCHEMA_ENGINE_BINARY: '/bin/true', CHECKPOINT_DISABLE: '1' }
  execFileSync('node', [`${modules}/prisma/build/index.js`, 'generate'], { env })
}

export function prismaClient (url) {
  if (!existsSync('generated')) generatePrismaClient()
  const { PrismaClient } = require(`${process.cwd()}/generated`)
  const { PrismaLibSql } = require('@prisma/adapter-libsql')
  return new PrismaClient({ adapter: new PrismaLibSql({ url }), transactionOptions: { timeout: 60000, maxWait: 60000 } })
}
