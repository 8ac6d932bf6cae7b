// The console in one Chromium, against real servers. The tests are in `browser`, and are skipped if there is no browser on PATH.

import { after, before, describe } from "node:test"

import { accessTests } from "./browser/access.js"
import { appearanceTests } from "./browser/appearance.js"
import { compareTests } from "./browser/compare.js"
import { contentTests } from "./browser/content.js"
import { erasureTests } from "./browser/erasures.js"
import { liveTests } from "./browser/live.js"
import { orientationTests } from "./browser/orientation.js"
import { outageTests } from "./browser/outages.js"
import { outcomeTests } from "./browser/outcomes.js"
import { runTests } from "./browser/runs.js"
import { stepTests } from "./browser/steps.js"
import { tableTests } from "./browser/table.js"
import { timerTests } from "./browser/timers.js"
import { topTests } from "./browser/top.js"
import { transcriptTests } from "./browser/transcripts.js"
import { usageTests } from "./browser/usage.js"
import { workerTests } from "./browser/workers.js"
import { workflowTests } from "./browser/workflow.js"
import { CHROMIUM, launch, newPage } from "./lib/browser.js"
import { Dev, Owner } from "./lib/server.js"
import { Tab } from "./lib/tab.js"

describe("in Chromium", { concurrency: 2, skip: !CHROMIUM && "there is no Chromium on PATH" }, () => {
  const shared = new Owner()
  let browser
  before(async () => (browser = await launch(shared)))
  after(() => shared.end())

  /** What a test begins with: an owner, and a way to open tabs. */
  const stage = (t) => {
    const owner = Owner.of(t)
    const openTab = async (base, options) => new Tab(await newPage(owner, browser, base, options), base)
    const start = async (server, options) => {
      const dev = await Dev.start(owner, server)
      const tab = await openTab(dev.url, options)
      return { dev, tab, page: tab.page }
    }
    return { owner, openTab, start }
  }
  const groups = [
    workflowTests,
    tableTests,
    runTests,
    outcomeTests,
    transcriptTests,
    liveTests,
    outageTests,
    erasureTests,
    workerTests,
    usageTests,
    topTests,
    stepTests,
    compareTests,
    orientationTests,
    timerTests,
    contentTests,
    accessTests,
    appearanceTests,
  ]
  for (const define of groups) define(stage)
})
