"""Django: the tutorial, from `startproject` to the admin site, and then changes to its models."""

import pathlib
import shutil

from project import ProjectTest

SETTINGS = """
import os
INSTALLED_APPS += ["polls"]
ALLOWED_HOSTS = ["testserver"]
TIME_ZONE = "Asia/Tokyo"
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]  # Only to save time.
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}}
"""


class Django(ProjectTest):
    def manage(self, *arguments):
        return self.python("manage.py", *arguments)

    def test_tutorial(self):
        self.python("-m", "django", "startproject", "mysite", ".")
        shutil.copytree(pathlib.Path(__file__).with_name("django_site"), self.directory, dirs_exist_ok=True)
        with open(self.directory / "mysite/settings.py", "a") as settings:
            settings.write(SETTINGS)
        self.manage("makemigrations", "polls")
        self.assertIn("Applying sessions.0001_initial... OK", self.manage("migrate"))
        self.python("usage.py")

        self.edit("polls/models.py", "choice_text = models.CharField(max_length=200)", "choice_text = models.TextField(db_index=True)")
        self.edit("polls/models.py", "votes = models.IntegerField(default=0)", "votes = models.BigIntegerField(default=0)")
        self.edit("polls/models.py", "note = models.TextField(null=True)", 'note = models.TextField(default="none")')
        self.edit("polls/models.py", "rate = models.FloatField(default=1)", "rank = models.PositiveIntegerField(default=7)")
        self.edit("polls/models.py", "unique=True", "unique=False")
        self.edit("polls/models.py", 'unique_together = [("question", "day")]', "")
        self.manage("makemigrations", "polls", "--noinput")
        self.assertIn("Applying polls.0002", self.manage("migrate"))
        self.assertIn("No migrations to apply", self.manage("migrate"))

        models = self.manage("inspectdb")
        for line in [
            "class PollsChoice(models.Model):",
            "question = models.ForeignKey('PollsQuestion', models.DO_NOTHING)",
            "amount = models.DecimalField(max_digits=12, decimal_places=2)",
            "username = models.CharField(unique=True, max_length=150)",
            "unique_together = (('app_label', 'model'),)",
            "votes = models.BigIntegerField()",
        ]:
            self.assertIn(line, models)
        self.assertNotIn("wallet_states", models)

        self.manage("dumpdata", "polls", "--output", "polls.json")
        self.manage("flush", "--noinput")
        self.assertIn("Installed 7 object(s)", self.manage("loaddata", "polls.json"))
        self.assertIn("Unapplying polls.0001_initial... OK", self.manage("migrate", "polls", "zero"))
