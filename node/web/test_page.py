"""The web UI in headless Chromium, against a real cluster with TLS and tokens: make page."""

import os
import shutil
import subprocess
import unittest
import uuid
from tempfile import NamedTemporaryFile
from typing import Any

from selenium.common.exceptions import StaleElementReferenceException
from selenium.webdriver import ActionChains, Chrome, ChromeOptions, Keys
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.support.ui import Select, WebDriverWait

from carillon import Client

URL = os.environ["CARILLON_URL"].split(",")[0]
MARKUP = '<img src=x alt="?#&">'


class Browser:
    def __init__(self) -> None:
        options = ChromeOptions()
        options.accept_insecure_certs = True
        for argument in "--headless", "--no-sandbox", "--disable-dev-shm-usage", "--hide-scrollbars":
            options.add_argument(argument)
        self.driver = Chrome(service=Service(shutil.which("chromedriver") or "chromedriver"), options=options)
        self.wait = WebDriverWait(self.driver, 30, 0.05, [StaleElementReferenceException])
        self.look(1280, 900, "light")
        self.driver.get(URL)
        self.fill(token=os.environ["CARILLON_TOKEN"] + Keys.ENTER)
        self.sees("3 of 3 nodes alive")

    def look(self, width: int, height: int, colours: str) -> None:
        size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        media = {"features": [{"name": "prefers-color-scheme", "value": colours}]}
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", size)
        self.driver.execute_cdp_cmd("Emulation.setEmulatedMedia", media)

    def find(self, selector: str) -> Any:
        return self.wait.until(lambda d: d.find_element("css selector", selector), selector)

    def texts(self, selector: str) -> list[str]:
        return [e.text for e in self.driver.find_elements("css selector", selector)]

    def open(self, view: str) -> None:
        self.driver.get(f"{URL}/?{uuid.uuid4()}#{view}")
        self.find("main:has(h1):not(:has([aria-busy]))")

    def sees(self, text: str, selector: str = "body") -> None:
        self.wait.until(lambda _: text in " ".join(self.texts(selector)), f"{text!r} in {selector}")

    def fill(self, **values: str) -> None:
        for name, value in values.items():
            self.find(f"[name={name}]").send_keys(Keys.CONTROL, "a", Keys.NULL, value)

    def press(self, text: str) -> None:
        self.wait.until(lambda d: d.find_element("xpath", f"//*[self::button or self::a][.='{text}']"), text).click()


class PageTest(unittest.TestCase):
    b: Browser

    @classmethod
    def setUpClass(cls) -> None:
        cls.b = Browser()
        cls.addClassCleanup(cls.b.driver.quit)

    def setUp(self) -> None:
        self.c = Client(namespace=uuid.uuid4().hex)
        self.addCleanup(self.c.close)
        self.b.look(1280, 900, "light")
        self.b.open("overview")
        self.b.fill(namespace=self.c.namespace + Keys.ENTER)

    def tearDown(self) -> None:
        self.assertEqual([line for line in self.b.driver.get_log("browser") if line["source"] != "network"], [])

    def bury(self, id: str) -> None:
        self.c.schedule(id, after=0, queue="mail", payload=MARKUP)
        [d] = self.c.call("deliveries/receive", namespace=self.c.namespace, queue="mail", wait=5)["deliveries"]
        self.c.call("deliveries/nack", nacks=[{"token": d["token"], "dead": True, "error": MARKUP}])

    def test_the_first_timer_fires_by_keyboard(self) -> None:
        ActionChains(self.b.driver).send_keys("n").perform()
        self.b.sees(" in ", ".story")
        ActionChains(self.b.driver).send_keys(Keys.TAB, MARKUP, Keys.TAB, Keys.TAB, "1s", Keys.ENTER).perform()
        self.b.sees("Receive in the browser")
        self.b.find(".card:has([role=log]) button").send_keys(Keys.ENTER)
        self.b.find("dialog button.danger").send_keys(Keys.ENTER)
        self.b.sees(MARKUP, "[role=log]")
        self.b.sees("acked", ".story")

    def test_nothing_is_acked_without_a_confirmation(self) -> None:
        """One click on the main button of a timer's page acked all that waited in its queue."""
        for id, after in {"a": "0s", "b": "0s", "later": "1h"}.items():
            self.c.schedule(id, after=after, queue="q")
        self.b.open("queue?name=q")
        self.b.sees("Ready\n2")
        self.b.open("timer?id=later")
        self.b.sees("Receive here")
        self.assertEqual(self.b.texts("button.primary"), [])
        self.b.press("Receive here")
        self.b.sees("2 due now, of 3 in all", "dialog")
        self.b.press("Back")
        self.b.open("api")
        self.b.find("#deliveriesReceive summary").click()
        self.b.find("#deliveriesReceive button").click()
        self.b.sees("/v1/deliveries/receive changes real data", "dialog")
        self.b.press("Back")
        self.assertEqual([t.id for t in self.c.list(states=["pending"])], ["a", "b", "later"])

    def test_a_view_that_was_left_takes_nothing(self) -> None:
        self.c.schedule("tea", after="1h", queue="q")
        self.b.open("timer?id=tea")
        self.b.press("Receive here")
        self.b.press("Receive and ack")
        self.b.sees("Stop receiving")
        self.b.press("q")
        self.b.sees("A queue in")
        self.c.call("timers/fireNow", namespace=self.c.namespace, id="tea")
        self.b.sees("overdue by")

    def test_a_touch_moves_a_timer_up_to_its_bound(self) -> None:
        self.c.touch("idle", after="1m", max_wait="1h", queue="demo")
        [before] = self.c.list()
        self.b.open("schedule")
        Select(self.b.find("[name=ifExists]")).select_by_value("touch")
        self.b.fill(id="idle", when="2h" + Keys.ENTER)
        self.b.sees("At the latest", "dl")
        due, bound = self.b.texts("dl time")
        self.assertEqual(due, bound)
        self.assertEqual([t.raw["nextDue"] for t in self.c.list()], [before.raw["bound"]])

    def test_due_times_are_shown_first(self) -> None:
        self.b.open("schedule")
        Select(self.b.find("[name=kind]")).select_by_value("cron")
        self.b.fill(when="61 9 * * *", zone="Asia/Tokyo")
        self.b.sees("61", ".problem")
        self.b.fill(when="0 9 1-7 * 1")
        self.b.sees("both day fields are set", ".warn")
        self.b.fill(when="15 9 * * *")
        self.b.sees("09:15:00 JST", ".story")
        self.assertEqual(self.b.texts("main .warn"), [])
        self.assertEqual([*self.c.list()], [])
        for action, state in [("Schedule", "pending"), ("Pause", "paused"), ("Cancel", ""), ("Cancel it", "cancelled")]:
            self.b.press(action)
            self.b.sees(state, "dl")

    def test_timers_are_found_and_counted(self) -> None:
        for id, after in {"a": "0s", "b": "30m", "c": "5d"}.items():
            self.c.schedule(id, after=after, queue="q" + id, labels={"is": id})
        for name, value, want in [("prefix", "a", "a"), ("labels", "is=b", "b"), ("queue", "qc", "c"), ("from", "1d", "c")]:
            self.b.open("timers")
            self.b.fill(**{name: value + Keys.ENTER})
            self.b.wait.until(lambda _: self.b.texts("td .name") == [want], name)
        for by, row in {"second": "qb 0 0 0 1", "minute": "qb 0 1 1 0", "hour": "qc 0 0 0 1", "day": "qc 0 1 1 0"}.items():
            self.b.open("due?by=" + by)
            self.b.sees(row)
        self.b.open("queues")
        self.b.sees("qa no worker 1 1 0 0")

    def test_dead_letters(self) -> None:
        for id, actions in {"back": ["Redrive"], "out": ["Purge all", "Purge them"]}.items():
            self.bury(id)
            self.b.open("dead")
            self.assertEqual(self.b.texts(".error"), [MARKUP])
            for action in actions:
                self.b.press(action)
                if action == "Purge all":
                    self.b.sees("(1 now)", "dialog")
            self.b.sees("No dead letters")
            self.assertEqual([t.id for t in self.c.list()], [id] if id == "back" else [])
            self.c.cancel("back")

    def test_a_queue_is_limited_and_paused(self) -> None:
        self.b.open("queue?name=mail")
        self.b.fill(concurrency="4", perKeyRate="5/s" + Keys.ENTER)
        self.b.sees("Saved")
        self.b.press("Pause")
        self.b.sees("paused", ".badge")
        [queue] = self.c.call("queues/list", namespace=self.c.namespace)["queues"]
        self.assertEqual((queue["paused"], queue["settings"]), (True, {"concurrency": 4, "perKeyRate": "5/s"}))
        self.b.press("Resume")
        self.b.sees("delivering", ".badge")

    def test_queues_beyond_the_first_page_are_listed(self) -> None:
        """The page took the first answer of queues/list for all of them."""
        for batch in range(11):
            names = [f"q{batch}-{i}" for i in range(1000)]
            timers = [{"namespace": self.c.namespace, "id": n, "queue": n, "delay": "1h"} for n in names]
            self.c.call("timers/scheduleBatch", items=[{"timer": timer} for timer in timers])
        self.b.open("queues")
        self.b.sees("and 10,500 more", "main small")

    def test_a_bulk_job_is_planned_run_and_undone(self) -> None:
        for id in "a1", "a2", "b":
            self.c.schedule(id, after="1h", queue="q")
        self.b.open("bulk?prefix=a")
        Select(self.b.find("[name=action]")).select_by_value("cancel")
        for action, text, left in ("Plan", "cancel 2 timers", 3), ("Run it", "done", 1), ("Undo", "undone", 3):
            self.b.press(action)
            self.b.sees(text, "dialog, .badge")
            self.assertEqual(len([*self.c.list()]), left)

    def test_a_question_goes_with_its_view(self) -> None:
        self.c.schedule("a", after="1h", queue="q")
        self.b.open("bulk")
        self.b.press("Plan")
        self.b.sees("1 timer", "dialog")
        self.b.driver.execute_script("location.hash = 'overview'")
        self.b.wait.until(lambda _: not self.b.texts("dialog"))

    def test_a_touch_has_a_bound(self) -> None:
        self.b.open("schedule")
        Select(self.b.find("[name=ifExists]")).select_by_value("touch")
        self.b.fill(id="cart", when="1h", maxWait="2h")
        self.b.press("Schedule")
        self.b.sees("Receive in the browser")
        self.assertEqual(self.c.touch("cart", after="3h", queue="demo").effect, "at_bound")

    def test_a_list_tells_local_time(self) -> None:
        self.c.schedule("report", cron="0 5 * * *", zone="America/New_York", queue="q")
        self.b.open("timers")
        self.b.sees("05:00:00 America/New_York", "td")

    def test_a_bulk_job_is_stopped(self) -> None:
        timer = {"namespace": self.c.namespace, "delay": "1h", "queue": "q"}
        for batch in range(50):
            self.c.call("timers/scheduleBatch", items=[{"timer": {**timer, "id": f"{batch}/{i}"}} for i in range(1000)])
        self.b.open("bulk")
        # Stop is pressed as it appears: the job would not wait for a slow driver.
        self.b.driver.execute_script("""new MutationObserver(() => {
            [...document.querySelectorAll("td button")].find((b) => b.textContent === "Stop")?.click();
        }).observe(document.body, { childList: true, subtree: true })""")
        self.b.press("Plan")
        self.b.press("Run it")
        self.b.sees("stopped", ".badge")
        self.assertEqual(self.b.texts("td button"), ["Undo"])
        self.assertTrue(any(self.c.list(states=["pending"])))

    def test_a_namespace_shows_the_bytes_that_its_quota_counts(self) -> None:
        self.c.call("admin/createNamespace", name=self.c.namespace, settings={"maxBytes": 4321})
        self.c.schedule("big", after=3600, queue="mail", payload="x" * 4300, key="k" * 21)
        self.b.open("namespaces")
        self.b.sees(f"{self.c.namespace} full 1 4,321 of 4,321 4,300", "tbody")

    def test_a_recurring_timer_skips_the_days_of_a_calendar(self) -> None:
        self.b.open("calendars")
        with NamedTemporaryFile(suffix=".ics", buffering=0) as file:
            file.write(b"BEGIN:VCALENDAR\r\nBEGIN:VEVENT\r\nDTSTART;VALUE=DATE:20500501\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n")
            self.b.find("[name=file]").send_keys(file.name)
            self.b.fill(name="off" + Keys.ENTER)
            self.b.sees("2050-05-01", "td")
        self.b.open("schedule")
        Select(self.b.find("[name=kind]")).select_by_value("period")
        Select(self.b.find("[name=ifExists]")).select_by_value("apply")
        self.b.fill(zone="Asia/Tokyo", start="2050-05-01 09:00", key="customer-7", **{"except": "off"})
        self.b.sees("2050-06-01 09:00", ".story li:first-child")
        self.b.press("Schedule")
        self.b.sees("2050-06-01T09:00", "dl")
        self.b.sees("customer-7", "dl")
        self.b.open("calendars")
        self.b.press("Delete")
        self.b.press("Delete it")
        self.b.sees("No calendars")

    def test_the_clock_of_a_test_is_advanced(self) -> None:
        line = "bin/carillon dev --nodes 1 --port 17700 --clock 2030-01-01T00:00:00Z"
        with subprocess.Popen(line.split(), stdout=subprocess.PIPE) as server, Client("http://127.0.0.1:17780") as c:
            try:
                c.schedule("tea", at="3d", queue="q")
                self.b.driver.get("http://127.0.0.1:17780/#timers")
                self.b.sees("in 3 d", "td")
                self.b.fill(advance="1d" + Keys.ENTER)
                self.b.sees("in 2 d", "td")
            finally:
                server.terminate()

    def test_a_call_is_tried(self) -> None:
        self.b.open("api")
        for call, want in {"schedule": '"revision"', "get": '"text": "tea"', "timersPreview": "Europe/Berlin"}.items():
            self.b.find(f"#{call} summary").click()
            self.b.find(f"#{call} button").click()
            self.b.sees(want, f"#{call} [role=status]")
        self.b.find("#timersScheduleBatch summary").click()
        self.b.find("#timersScheduleBatch button").click()
        self.b.sees('"revision"', "#timersScheduleBatch [role=status]")
        self.assertEqual([t.id for t in self.c.list()], ["egg", "tea"])  # in the chosen namespace

    def test_nodes_shards_and_moves(self) -> None:
        self.b.open("cluster")
        self.assertEqual(self.b.texts("[data-name=Node]"), ["n1", "n2", "n3"])
        self.assertEqual(len(self.b.texts(".shards > div")), 16)
        self.c.call("cluster/remove", node="n3", replace=True)  # it waits for a fourth node
        self.b.sees("n3", ".card:last-child td")
        self.c.call("cluster/drain", node="n3", undo=True)
        self.b.sees("No replicas are moving")

    def test_a_wrong_token_is_reported(self) -> None:
        self.b.press("Sign out")
        self.b.fill(token="wrong" + Keys.ENTER)
        self.b.sees("token", ".locked .problem")
        self.b.fill(token=os.environ["CARILLON_TOKEN"] + Keys.ENTER)
        self.b.sees("Ready")

    def test_a_late_refusal_undoes_no_sign_in(self) -> None:
        locked = self.b.driver.execute_async_script("""
            import("./page/api.js").then(({ call, session }) => {
              const right = session.token;
              let locked = false;
              addEventListener("locked", () => { locked = true; });
              session.token = "wrong";
              call("cluster/status").catch(() => arguments[0](locked));
              session.token = right;
            });""")
        self.assertFalse(locked)

    def test_each_view_fits_a_phone_and_a_desk(self) -> None:
        long = "x" * 250
        self.c.schedule(long, after="1m", queue=long, labels={"k": long}, payload=long)
        self.bury("y" + long)
        views = [a.get_attribute("hash")[1:] for a in self.b.driver.find_elements("css selector", "nav a")]
        for view in [*views, "timer?id=" + long, "queue?name=" + long]:
            self.b.open(view)
            for width, colours in (360, "dark"), (1280, "light"):
                self.b.look(width, 800, colours)
                root = self.b.find("html")
                got = root.get_property("scrollWidth"), root.value_of_css_property("color-scheme")
                self.assertEqual((*got, "".join(self.b.texts(".problem"))), (width, colours, ""), view)
